//! `members`: lists the members in the database.

use std::collections::BTreeSet;

use anyhow::Result;
use etcdsnap_engine::{
    ids::MemberId,
    jobs::members::{Member, Members, members},
};

use super::{Context, say_findings};
use crate::{
    args::{Format, InputAt},
    exit::Answer,
    input,
    output::{self, Table, escape},
};

/// Prints members, removed members and raft's conf state.
pub fn run(context: &Context, args: &InputAt) -> Result<Answer> {
    let reading = input::at_moment(context, args)?;
    let answered =
        context.with_input_notes_printed(members(&args.input.path, &reading, &context.ui)?);
    let exit = say_findings(&answered.answer.findings);
    let member_list = &answered.answer.members;
    if context.global.format != Format::Json {
        extra_notes(&answered.answer).iter().for_each(|line| context.warn(line));
    }

    let text = match context.global.format {
        Format::Simple => {
            member_list.iter().map(|member| cells(member).join(", ") + "\n").collect()
        }
        Format::Table => {
            let mut table =
                Table::new(&["ID", "STATUS", "NAME", "PEER ADDRS", "CLIENT ADDRS", "IS LEARNER"]);
            member_list.iter().for_each(|member| table.row(cells(member)));
            table.render()
        }
        Format::Fields => member_list.iter().map(fields).collect(),
        Format::Json => output::json(&answered)?,
    };
    Ok(Answer::new(text, exit))
}

/// Returns the columns that `etcdctl member list` prints for a member.
fn cells(member: &Member) -> Vec<String> {
    vec![
        member.id.to_string(),
        // etcdctl uses this word for a member that has not published its name yet.
        if member.name.is_empty() { "unstarted" } else { "started" }.to_owned(),
        escape(&member.name),
        escape(&member.peer_urls.join(",")),
        escape(&member.client_urls.join(",")),
        member.is_learner.to_string(),
    ]
}

/// Formats a member like `etcdctl member list -w fields`: one line for each URL, and an empty line
/// at the end.
fn fields(member: &Member) -> String {
    let quoted = |text: &String| format!("\"{}\"", escape(text));
    let mut pairs = vec![("ID", member.id.0.to_string()), ("Name", quoted(&member.name))];
    pairs.extend(member.peer_urls.iter().map(|url| ("PeerURL", quoted(url))));
    pairs.extend(member.client_urls.iter().map(|url| ("ClientURL", quoted(url))));
    pairs.push(("IsLearner", member.is_learner.to_string()));
    output::fields(&pairs) + "\n"
}

/// Returns notes about what etcdctl does not print: removed members, and raft's conf state. They go
/// to stderr in every format except JSON.
fn extra_notes(members: &Members) -> Vec<String> {
    let mut lines = Vec::new();
    if !members.removed.is_empty() {
        lines.push(format!("note: removed members: {}", id_list(&members.removed)));
    }

    // A conf state that agrees with the member list needs no action, so only `--verbose` shows it.
    let listed_ids = |is_learner: bool| {
        let members = members.members.iter().filter(|member| member.is_learner == is_learner);
        BTreeSet::from_iter(members.map(|member| &member.id))
    };
    if let Some(conf) = &members.conf_state
        && (output::is_verbose()
            || BTreeSet::from_iter(&conf.voters) != listed_ids(false)
            || BTreeSet::from_iter(&conf.learners) != listed_ids(true))
    {
        let (voters, learners) = (id_list(&conf.voters), id_list(&conf.learners));
        lines.push(format!("note: raft conf state: voters {voters}; learners {learners}"));
    }
    lines
}

fn id_list(ids: &[MemberId]) -> String {
    match ids {
        [] => "none".to_owned(),
        ids => ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "),
    }
}
