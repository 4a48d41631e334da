//! Everything that the words of an answer are made from.

use super::{task::Task, words::listed};
use crate::{
    base::{finding::Severity, ids::MemberId},
    recovery::diagnose::cluster::{
        choice::backup_standing::FileStanding,
        comparison::{
            contents::{Contents, Held},
            facts::{Conf, Facts, LogFacts},
            survey::{Alone, Role, Survey},
        },
    },
};

/// All collected facts.
#[derive(Clone, Copy)]
pub struct Gathered<'g> {
    /// The facts about each path.
    pub facts: &'g [Facts],
    /// The comparison of the logs.
    pub survey: &'g Survey,
    /// The comparison of the contents.
    pub contents: &'g Contents,
    /// The data that only the paths in [`Survey::alone`] have.
    pub alone: &'g [(Alone, Held)],
    /// If the log of the chosen path is applied to the db of another one, the facts about both together.
    pub paired: Option<&'g Facts>,
    /// The relation of snapshot files to the chosen state.
    pub files: &'g [FileStanding],
    /// Writes a task of the front end as a command.
    pub command: &'g dyn Fn(&Task) -> String,
}

impl Gathered<'_> {
    /// Returns the path of the input at `input_index` for a message, or an empty text if there is no such input.
    pub(super) fn path(&self, input_index: usize) -> String {
        self.facts
            .get(input_index)
            .map(|input| input.path.display().to_string())
            .unwrap_or_default()
    }

    /// Returns the paths of these inputs as a list for a sentence.
    pub(super) fn paths(&self, input_indexes: &[usize]) -> String {
        let paths: Vec<String> = input_indexes.iter().map(|index| self.path(*index)).collect();
        listed(&paths)
    }

    /// Returns the facts about the data chosen for recovery, or `None` if none was chosen. If that data was built from the
    /// inputs, such as one input's WAL on another's db, the facts describe the result (`paired`).
    pub(crate) fn chosen(&self) -> Option<&Facts> {
        self.paired.or(self.facts.get(self.survey.chosen?))
    }

    /// Returns the cluster's voters and learners from the first source that has any voter: the most up-to-date WAL, any
    /// other data dir, or the member list in the chosen db or backup. Both lists are empty if nothing shows them.
    pub(super) fn conf(&self) -> Conf {
        let by_logs = self.survey.quorum.iter().map(|quorum| &quorum.conf);
        let by_db = self.facts.iter().filter_map(|one| Some(&one.log.as_ref()?.conf));
        by_logs.chain(by_db).find(|conf| !conf.voters.is_empty()).cloned().unwrap_or_else(|| {
            let state = self.chosen().and_then(|one| one.state.as_ref());
            let ids = |is_learner: bool| {
                let members = state.iter().flat_map(|state| &state.members);
                members.filter(|one| one.is_learner == is_learner).map(|one| one.id.0).collect()
            };
            Conf { voters: ids(false), learners: ids(true) }
        })
    }

    /// Returns the data dirs of `members`, each with its input index. A dir is left out if there is a reason (`discount`)
    /// to distrust its WAL, such as damage or being an outdated copy.
    pub(super) fn dirs_of(&self, members: &[MemberId]) -> Vec<(usize, &Facts)> {
        let is_trusted = |input_index: usize| {
            self.survey.standings.get(input_index).is_some_and(|it| it.discount.is_none())
        };
        let mut dirs = Vec::from_iter(self.facts.iter().enumerate());
        dirs.retain(|(input_index, dir)| {
            is_trusted(*input_index) && dir.member.is_some_and(|id| members.contains(&id))
        });
        dirs
    }

    /// Counts the `members` whose data dir has a trusted WAL but also a finding of damage, for example in its db.
    pub(super) fn damaged_member_count(&self, members: &[MemberId]) -> usize {
        let is_damaged =
            |dir: &Facts| dir.findings().iter().any(|it| it.severity == Severity::Damage);
        self.dirs_of(members).into_iter().filter(|(_, dir)| is_damaged(dir)).count()
    }

    /// Returns whether etcd can start on the data dir of one of these `members` only after files, such as a damaged db, are
    /// moved away. Each dir lists those files in `starts`.
    pub(super) fn has_files_in_the_way(&self, members: &[MemberId]) -> bool {
        let has_files = |dir: &Facts| dir.starts.as_ref().is_some_and(|files| !files.is_empty());
        self.dirs_of(members).into_iter().any(|(_, dir)| has_files(dir))
    }

    /// The voters that no input belongs to, as far as the inputs show their member ids.
    fn absent_voters(&self) -> Vec<MemberId> {
        let voters = self.survey.quorum.iter().flat_map(|quorum| &quorum.conf.voters);
        let is_absent = |id: &MemberId| self.facts.iter().all(|input| input.member != Some(*id));
        voters.map(|id| MemberId(*id)).filter(is_absent).collect()
    }

    /// The empty data dirs that stand for absent voters. A wiped dir has lost its member id too.
    pub(super) fn wiped_dirs(&self) -> Vec<&Facts> {
        let wiped = self.facts.iter().filter(|dir| dir.is_emptied() && dir.member.is_none());
        wiped.take(self.absent_voters().len()).collect()
    }

    /// The wiped data dir of the voter `id`, unless it may belong to another member.
    pub(super) fn wiped_dir_of(&self, id: MemberId) -> Option<&Facts> {
        let has_learners = self.survey.quorum.iter().any(|it| !it.conf.learners.is_empty());
        let empty_dirs = self.facts.iter().filter(|dir| dir.is_emptied()).count();
        let is_certain = self.absent_voters() == [id] && empty_dirs == 1 && !has_learners;
        self.wiped_dirs().pop().filter(|_| is_certain)
    }

    /// How many voters have an empty data dir among the inputs.
    pub(super) fn wiped_voter_count(&self) -> usize {
        let inputs = self.facts.iter().zip(&self.survey.standings);
        let identified =
            inputs.filter(|(dir, standing)| dir.is_emptied() && standing.role == Role::Voter);
        identified.count() + self.wiped_dirs().len()
    }

    /// Returns whether a running etcd is using any of the inputs.
    pub(super) fn has_running_member(&self) -> bool {
        self.facts.iter().any(|one| one.running)
    }

    /// Returns whether the data chosen for recovery includes every acknowledged raft entry. That requires complete WALs
    /// from enough voters to overlap every majority, and the data must reach the end of the newest WAL that is not
    /// distrusted (`discount`).
    pub(super) fn is_complete(&self) -> bool {
        let has_enough_wals = self.survey.quorum.as_ref().is_some_and(|quorum| quorum.complete);
        let last_recovered_entry = self.chosen().and_then(Facts::reach);
        let inputs = self.facts.iter().zip(&self.survey.standings);
        let last_logged_entry = inputs
            .filter(|(_, standing)| standing.discount.is_none())
            .filter_map(|(one, _)| one.log.as_ref().map(LogFacts::last))
            .max();
        has_enough_wals
            && last_recovered_entry.is_some()
            && last_recovered_entry >= last_logged_entry
    }
}
