//! Everything that the words of an answer are made from.

use super::{task::Task, words::listed};
use crate::{
    base::{finding::Severity, ids::MemberId},
    recovery::diagnose::cluster::{
        choice::backup_standing::FileStanding,
        comparison::{
            contents::{Contents, Held},
            facts::{Conf, Facts, LogFacts},
            survey::{Alone, Survey},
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
    /// The path with index `place`, as the caller gave it.
    pub(super) fn path(&self, place: usize) -> String {
        self.facts.get(place).map(|one| one.path.display().to_string()).unwrap_or_default()
    }

    pub(super) fn paths(&self, places: &[usize]) -> String {
        let paths: Vec<String> = places.iter().map(|place| self.path(*place)).collect();
        listed(&paths)
    }

    pub(crate) fn chosen(&self) -> Option<&Facts> {
        self.paired.or(self.facts.get(self.survey.chosen?))
    }

    /// The members by the logs. Where these are lost or empty, those that a db or a backup lists.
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

    /// The data dirs that count for these members, each with its index among the paths.
    pub(super) fn dirs_of(&self, members: &[MemberId]) -> Vec<(usize, &Facts)> {
        let is_counted =
            |place: usize| self.survey.standings.get(place).is_some_and(|it| it.discount.is_none());
        let mut dirs = Vec::from_iter(self.facts.iter().enumerate());
        dirs.retain(|(place, dir)| {
            is_counted(*place) && dir.member.is_some_and(|id| members.contains(&id))
        });
        dirs
    }

    /// How many of these members have damaged files.
    pub(super) fn damaged(&self, members: &[MemberId]) -> usize {
        let is_damaged =
            |dir: &Facts| dir.findings().iter().any(|it| it.severity == Severity::Damage);
        self.dirs_of(members).into_iter().filter(|(_, dir)| is_damaged(dir)).count()
    }

    /// Whether files must be moved away before one of these members is started.
    pub(super) fn has_files_in_the_way(&self, members: &[MemberId]) -> bool {
        let has_files = |dir: &Facts| dir.starts.as_ref().is_some_and(|files| !files.is_empty());
        self.dirs_of(members).into_iter().any(|(_, dir)| has_files(dir))
    }

    /// Whether a server is using the files of any path.
    pub(super) fn runs(&self) -> bool {
        self.facts.iter().any(|one| one.running)
    }

    /// Whether the chosen state reaches the end of a log that has every acknowledged write.
    pub(super) fn is_complete(&self) -> bool {
        let complete = self.survey.quorum.as_ref().is_some_and(|quorum| quorum.complete);
        let reach = self.chosen().and_then(Facts::reach);
        let counted = self.facts.iter().zip(&self.survey.standings);
        let newest = counted
            .filter(|(_, standing)| standing.discount.is_none())
            .filter_map(|(one, _)| one.log.as_ref().map(LogFacts::last))
            .max();
        complete && reach.is_some() && reach >= newest
    }
}
