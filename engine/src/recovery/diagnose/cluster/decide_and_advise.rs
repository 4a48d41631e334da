//! Builds the best state of all paths, checks it, and creates the answer.

use super::{
    advice::{
        answer::Answer, build_answer::judge_checked, context::Gathered,
        distribution_steps::Distribution, roster::Roster, stray_notes::with_notes, task::Task,
    },
    choice::{choose::best, final_checks::check},
    comparison::{
        cross_check::cross_check, divergence::Divergence, examined::Examined, given::Given,
        inputs::Inputs, pair::Again, states::States, survey::Survey,
    },
};
use crate::{
    base::{ids::ClusterId, progress::Progress},
    input::member::{self, Opened},
    keyspace::schema::members::Member,
    recovery::diagnose::AgainstError,
    recovery::ledger::Sibling,
    recovery::voters::Stored,
};

/// The answer, and the state that it is about.
pub(crate) struct Recovered {
    pub answer: Answer,
    /// The index of the input that is the state, unless it was built.
    pub base: usize,
    pub built: Option<Opened>,
    /// The cluster that the state comes from, if an input names it.
    pub cluster: Option<ClusterId>,
    /// The members, with their names in a new cluster.
    pub members: Vec<Member>,
    pub stored: Stored,
    /// The name in a new cluster of the member whose log is the newest.
    pub name: Option<String>,
    pub distribution: Option<Distribution>,
    /// The files that were not taken from the folders among the inputs.
    pub siblings: Vec<Sibling>,
}

/// Diagnoses a cluster from its data dirs and backups, which were `examined` one by one: what can be recovered, and how.
///
/// `command` renders a suggested task as a command line.
/// `_reopen` is never called: the engine opens members again itself.
///
/// # Errors
/// If a page of a db that the verification found sound is damaged, or the files of a member changed.
pub fn answer<E: From<AgainstError>>(
    examined: &[Examined],
    _reopen: impl FnMut(&Again) -> Result<Opened, E>,
    command: &dyn Fn(&Task) -> String,
    progress: &dyn Progress,
) -> Result<Answer, E> {
    Ok(recovered(examined, &Given::default(), command, progress)?.answer)
}

/// Compares the `examined` data dirs and backups, chooses the best state to recover, and checks which writes it lacks. Returns
/// that state, the diagnosis for the user (`answer`), and the members for a new cluster.
///
/// `given` has the user's options, and `command` renders a suggested task as a command line. The state is the input at index
/// `base`, unless a new one had to be `built`, for example by replaying one input's WAL on another's db.
pub(crate) fn recovered(
    examined: &[Examined],
    given: &Given,
    command: &dyn Fn(&Task) -> String,
    progress: &dyn Progress,
) -> Result<Recovered, AgainstError> {
    let mut inputs = Inputs::new(examined, given, progress);
    let survey = Survey::new(&inputs.facts);
    let mut contents = States::default().contents(&inputs, &survey)?;
    let mut divergence = Divergence::find(&inputs, &survey, &contents)?;
    // Find the dbs that have lost writes, by replaying the WALs on older dbs.
    let damaged = cross_check(&mut inputs, divergence.as_ref())?;
    if !damaged.is_empty() {
        // These dbs give no state any more, but the answer still lists their differences.
        contents = States::default().contents(&inputs, &Survey::new(&inputs.facts))?;
        if let Some(divergence) = &mut divergence {
            divergence.contents.changed.extend(damaged);
        }
    }
    let best = best(&inputs, contents, divergence)?;
    let checked = check(&inputs, &best)?;
    let built = best.chosen.as_ref().and_then(|one| one.candidate.built.as_ref());
    built.iter().try_for_each(|(opened, _)| opened.check())?;
    let add_notes = |input| with_notes(&inputs, input, checked.recovery.as_ref());
    let facts = inputs.facts.iter().enumerate().map(add_notes).collect::<Result<Vec<_>, _>>();
    let paired =
        best.chosen.as_ref().zip(built).map(|(one, (_, facts))| (one.candidate.base, facts));
    let (facts, paired) = (
        facts.map_err(member::Error::from)?,
        paired.map(add_notes).transpose().map_err(member::Error::from)?,
    );
    // The advice is written from this. `alone` lists the entries that the state may lack, and `paired` describes a built state.
    let gathered = Gathered {
        facts: &facts,
        survey: &best.survey,
        contents: &best.contents,
        alone: &checked.alone,
        paired: paired.as_ref(),
        files: &best.files,
        command,
    };
    let logged: Vec<Member> = examined.iter().flat_map(Examined::logged_members).collect();
    let mut answer = judge_checked(&gathered, &checked, given, &logged);
    for (member, examined) in answer.members.iter_mut().zip(examined) {
        member.version = examined.version();
        member.rebuilt = examined.opened.as_ref().and_then(Opened::rebuilt);
        member.kubernetes = examined.clock.has_objects();
        if given.with_neighbours {
            member.refused_by = examined.refusing_neighbours();
        }
    }
    let (roster, _) = Roster::of_new_cluster(&gathered, &checked);
    let chosen = gathered.chosen();
    Ok(Recovered {
        answer,
        siblings: given.siblings.concat(),
        cluster: chosen
            .and_then(|one| one.cluster)
            .or(inputs.facts.iter().find_map(|one| one.cluster)),
        // The evidence on which of the old members voted and ran.
        stored: Roster::new(&gathered).stored(&gathered, &checked),
        members: roster.known().collect(),
        name: chosen.and_then(|one| one.member).map(|id| roster.name(id)),
        distribution: Distribution::of(&inputs.facts),
        base: best.chosen.as_ref().map_or(0, |one| one.candidate.base),
        built: best.chosen.and_then(|one| one.candidate.built).map(|(opened, _)| opened),
    })
}
