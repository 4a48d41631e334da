//! The way out of the alarms NOSPACE and CORRUPT.

use etcdsnap_engine::shell;

use super::advice::{Advice, Adviser, State, Step};
use crate::node::observation::{Details, MemberStatus};

impl Adviser<'_> {
    pub(super) fn of_alarms(&self, local: &MemberStatus) -> Option<Advice> {
        let details = local.details.as_ref()?;
        if !details.corrupt.is_empty() {
            return Some(self.of_corruption(local, details));
        }
        let cause = details
            .has_no_space
            .then_some("a db has reached its quota, and the NOSPACE alarm blocks all writes")?;
        if self.seen.is_alone() {
            return Some(self.replace(State::Alarm, cause));
        }
        // Clients write a little between the end of an alarm and the next one.
        let is_compact = details.hash.is_some_and(|(compacted, _)| compacted >= local.revision - 3);
        if is_compact && details.used_bytes > self.seen.settings.quota_bytes / 10 * 9 {
            let task = format!(
                "the db is near or over its quota even after compaction: delete keys, or raise --quota-backend-bytes on every member (on this node, in {})",
                self.seen.settings.manifest.display()
            );
            return Some(Advice::new(State::Alarm, cause, Step::Person(task)));
        }
        let compact = format!(
            "$e compact --physical {}; $e defrag --cluster && $e alarm disarm",
            local.revision
        );
        Some(Advice::new(
            State::Alarm,
            format!("{cause}. The next command compacts the history without deleting any keys"),
            self.with_etcdctl(&compact),
        ))
    }

    fn of_corruption(&self, local: &MemberStatus, details: &Details) -> Advice {
        let others =
            Vec::from_iter(self.seen.members_with_leader().filter(|(_, it)| it.is_with(local)));
        let hash = |it: &MemberStatus| Some((it.revision, it.details.as_ref()?.hash?));
        let sharing = |one: &MemberStatus| {
            others
                .iter()
                .map(|(_, it)| *it)
                .chain([local])
                .filter(|it| hash(it).is_some() && hash(it) == hash(one))
                .count()
        };
        let voters = self.seen.voters().unwrap_or(usize::MAX);
        let cause = "the CORRUPT alarm blocks all requests";
        // A leader that is the odd one names the others, so the hashes count more than the alarm.
        let is_outvoted =
            others.iter().any(|(_, it)| 2 * sharing(it) > voters) && 2 * sharing(local) <= voters;
        if self.seen.is_alone()
            || (is_outvoted && hash(local).is_some())
            || (hash(local).is_none() && details.corrupt == [local.member])
        {
            return self.replace(State::Alarm, &format!("{cause}, and this member's data differs"));
        }
        if sharing(local) == voters {
            return Advice::new(
                State::Alarm,
                format!("{cause}, but all members now have the same keys"),
                self.with_etcdctl("$e alarm disarm"),
            );
        }
        let task = match others.iter().find(|(_, it)| hash(it) != hash(local)).filter(|_| 2 * sharing(local) > voters) {
            Some((odd, _)) => format!("run `etcdsnap doctor` on {}, whose data differs", odd.name),
            None => "some members are not responding, or too few members have matching data: run `etcdsnap doctor` on the other nodes, and compare their data dirs with `etcdsnap doctor DIR…`".to_owned(),
        };
        Advice::new(State::Alarm, cause, Step::Person(task))
    }

    /// `$e` in `commands` stands for etcdctl.
    fn with_etcdctl(&self, commands: &str) -> Step {
        let client = &self.seen.client;
        let user =
            self.request.user.as_ref().map(|it| format!(" ETCDCTL_USER={}", shell::quote(it)));
        match &client.etcdctl {
            Some(program) => Step::Shell(format!(
                "(export {}{} ETCDCTL_COMMAND_TIMEOUT=10m; e={}; {commands})",
                client.variables,
                user.unwrap_or_default(),
                shell::quote(program)
            )),
            None => Step::Person(format!(
                "install etcdctl, or run this on a machine that has it: {}",
                commands.replace("$e", "etcdctl")
            )),
        }
    }
}
