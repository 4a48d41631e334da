//! The steps that add a removed member to its cluster again.

use std::path::PathBuf;

use super::{
    etcdctl::{EtcdctlCommands, with_retries},
    move_steps::move_data_dir_away_step,
    node_commands::ClusterNodes,
    roster::MemberRoster,
    step::{Step, step},
};
use crate::{
    base::{ids::MemberId, shell},
    keyspace::schema::members::Member,
    recovery::{diagnose::cluster::comparison::facts::Facts, start_command::Start},
};

/// How a lost member joins its cluster again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JoinMethod {
    /// As the learner that it was.
    Learner,
    /// As a learner that becomes a voter.
    LearnerThenVoter,
    /// As a voter.
    Voter,
}

impl JoinMethod {
    /// Returns whether etcdsnap's rejoin command can add a member in this way. It always adds a
    /// learner and promotes it, and it must be able to stop and start etcd on the node.
    pub fn works_with_rejoin_command(self, nodes: &ClusterNodes<'_>) -> bool {
        self == Self::LearnerThenVoter && nodes.supports_node_commands()
    }
}

/// A lost member that joins its cluster again.
pub(super) struct ReturningMember<'r> {
    pub roster: &'r MemberRoster,
    pub etcdctl: &'r EtcdctlCommands,
    pub member: &'r Member,
    pub join_method: JoinMethod,
    /// Whether the running cluster may have other members than the advice assumes.
    pub may_members_differ: bool,
}

impl ReturningMember<'_> {
    /// Returns the steps that bring a removed member back: move its `old_dir` away if that is
    /// known, run `member add`, start etcd without data, and promote it if its join method requires
    /// that. `members` are all members by then, including this one.
    pub fn steps(&self, old_dir: Option<&Facts>, members: &[MemberId]) -> Vec<Step> {
        let display_name = self.roster.display_name(self.member.id);
        let mut steps =
            Vec::from_iter(old_dir.map(|dir| move_data_dir_away_step(dir, &display_name)));
        steps.push(self.member_add_step(&display_name));
        steps.push(self.start_without_data_step(&display_name, old_dir, members));
        if self.join_method == JoinMethod::LearnerThenVoter {
            steps.push(self.promotion_step(&display_name));
        }
        steps
    }

    /// Returns the `member add` step, which adds the member as a learner unless it joins as a
    /// voter.
    fn member_add_step(&self, display_name: &str) -> Step {
        let Self { roster, etcdctl, member, join_method, .. } = self;
        let name = roster.name(member.id);
        let peer_urls_flag = format!("--peer-urls={}", member.peer_urls.join(","));
        let mut arguments = vec!["member", "add", &name];
        let role_clause = match join_method {
            JoinMethod::Learner | JoinMethod::LearnerThenVoter => {
                arguments.push("--learner");
                "as a learner"
            }
            JoinMethod::Voter => "as a voter, because the cluster already has a learner",
        };
        arguments.push(&peer_urls_flag);

        let why = format!(
            "add {display_name} back to the cluster {role_clause}. etcd rejects new members for \
             about 5 seconds after startup, so the command retries"
        );
        step(why, with_retries(&etcdctl.line(&arguments)))
    }

    /// Returns the step that starts the added member with an empty data dir, at the path of
    /// `old_dir` or else at etcd's default. `members` become its `--initial-cluster`.
    fn start_without_data_step(
        &self,
        display_name: &str,
        old_dir: Option<&Facts>,
        members: &[MemberId],
    ) -> Step {
        let Self { roster, member, .. } = self;
        let data_dir = match old_dir {
            Some(dir) => dir.path.clone(),
            None => PathBuf::from(format!("{}.etcd", roster.name(member.id))),
        };
        let nodes = roster.nodes_of(members);
        let all_members: Vec<Member> = roster.members_with_unique_names().collect();
        let initial_cluster = roster.initial_cluster(members);
        let start_command = Start::new(&nodes, &all_members, &initial_cluster);
        let wal_dir = None;
        let arguments = start_command.words(&roster.node(member), &data_dir, wal_dir, None);

        let membership_hint = if self.may_members_differ {
            ". For --initial-cluster, use what `member add` printed"
        } else {
            ""
        };
        let why = format!(
            "start etcd on {display_name}'s node with an empty data dir and \
             --initial-cluster-state existing. Use its unit or manifest, or this \
             command{membership_hint}"
        );
        step(why, shell::line(arguments))
    }

    /// Returns the step that promotes the re-added learner, called `display_name` in the text. Its
    /// new id is not known in advance, so the command looks it up by peer URL in `member list`.
    fn promotion_step(&self, display_name: &str) -> Step {
        let url = self.member.peer_urls.first().cloned().unwrap_or_default();
        // The fourth column lists all peer URLs of a member.
        let find_id_by_url = shell::line([
            "awk",
            "-F, ",
            "-v",
            &format!("url={url}"),
            r#"index("," $4 ",", "," url ",") { print $1 }"#,
        ]);
        let promote = self.etcdctl.line(&["member", "promote"]);
        let list_members = self.etcdctl.line(&["member", "list"]);

        step(
            format!(
                "promote {display_name} to a voting member. Promotion fails until the learner has \
                 caught up, so the command retries"
            ),
            with_retries(&format!("{promote} $({list_members} | {find_id_by_url})")),
        )
    }
}
