//! The list of what HEALTHY means. `doctor` advises on the first check that fails, and says HEALTHY only if none does.

use serde::Serialize;

use super::advice::{Advice, Adviser, State, Step};
use crate::node::observation::{MemberStatus, Probed};

/// The result of one check.
pub(super) enum Outcome {
    Passed,
    Failed(Advice),
    /// With the reason.
    NotChecked(String),
    /// The node has nothing of this kind, such as a kubelet.
    NotApplicable,
}

enum Test {
    Always(fn(&Adviser<'_>) -> Outcome),
    /// It needs the answer of a local member that has a leader.
    OfServing(fn(&Adviser<'_>, &MemberStatus) -> Outcome),
}

/// One thing that must be true of a healthy node.
struct Item {
    name: &'static str,
    claim: &'static str,
    test: Test,
}

/// The most basic comes first.
const ITEMS: [Item; 15] = [
    Item {
        name: "machine",
        claim: "the disk, the container runtime and the certificates are usable",
        test: Test::Always(|it| it.of_machine().into()),
    },
    Item {
        name: "finished",
        claim: "no command is unfinished",
        test: Test::Always(|it| it.of_journal().into()),
    },
    Item {
        name: "member-ids",
        claim: "the members have distinct ids",
        test: Test::OfServing(|it, local| it.check_member_ids(local)),
    },
    Item {
        name: "membership",
        claim: "the other members are not running a cluster that excludes this node",
        test: Test::Always(|it| it.of_other_cluster().into()),
    },
    Item {
        name: "leader",
        claim: "etcd is a voting member and has a leader",
        test: Test::Always(|it| it.of_leader().into()),
    },
    Item {
        name: "data-dir",
        claim: "etcd is using its configured data dir",
        test: Test::OfServing(|it, local| it.check_data_dir(local)),
    },
    Item {
        name: "files",
        claim: "the db and the WAL are intact",
        test: Test::OfServing(|it, _| it.check_files()),
    },
    Item {
        name: "alarms",
        claim: "etcd has no alarm",
        test: Test::OfServing(|it, local| it.check_alarms(local)),
    },
    Item {
        name: "founded",
        claim: "etcd has not started a new, empty cluster after losing its data",
        test: Test::OfServing(|it, _| it.check_founding()),
    },
    Item {
        name: "member-lists",
        claim: "the members have the same member list",
        test: Test::OfServing(|it, local| it.check_member_lists(local)),
    },
    Item {
        name: "revisions",
        claim: "the members have the same revision at the same applied index",
        test: Test::OfServing(|it, local| it.check_same_data(local)),
    },
    Item {
        name: "old-dirs",
        claim: "etcd was not recently started from an outdated copy of its data dir",
        test: Test::OfServing(|it, _| it.check_old_dirs()),
    },
    Item {
        name: "started",
        claim: "this node has no pending stop or start operation",
        test: Test::OfServing(|it, _| it.check_started()),
    },
    Item {
        name: "control-plane",
        claim: "the control plane is running, and the API server is not ahead of etcd",
        test: Test::OfServing(|it, _| it.check_control_plane()),
    },
    Item {
        name: "kubelet",
        claim: "if etcd was restored without a revision bump, the kubelet has been restarted since then",
        test: Test::OfServing(|it, _| it.check_kubelet()),
    },
];

/// A check and its result, as `doctor` shows them.
#[derive(Debug, Serialize)]
pub struct Check {
    pub name: &'static str,
    pub claim: &'static str,
    pub result: CheckResult,
    /// Why it has failed or was not checked.
    pub detail: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum CheckResult {
    Passed,
    Failed,
    NotChecked,
}

impl From<Option<Advice>> for Outcome {
    fn from(advice: Option<Advice>) -> Self {
        advice.map_or(Self::Passed, Self::Failed)
    }
}

impl Adviser<'_> {
    fn outcome(&self, item: &Item) -> Outcome {
        match (&item.test, self.seen.local.with_leader()) {
            (Test::Always(test), _) => test(self),
            (Test::OfServing(test), Some(local)) => test(self, local),
            (Test::OfServing(_), None) => Outcome::NotChecked("etcd is not serving".to_owned()),
        }
    }

    pub(super) fn first_failure(&self) -> Option<Advice> {
        ITEMS.iter().find_map(|item| match self.outcome(item) {
            Outcome::Failed(advice) => Some(advice),
            _ => None,
        })
    }

    pub(super) fn checks(&self) -> Vec<Check> {
        let check = |item: &Item| {
            let (result, detail) = match self.outcome(item) {
                Outcome::Passed => (CheckResult::Passed, None),
                Outcome::Failed(advice) => (CheckResult::Failed, Some(advice.cause)),
                Outcome::NotChecked(why) => (CheckResult::NotChecked, Some(why)),
                Outcome::NotApplicable => return None,
            };
            Some(Check { name: item.name, claim: item.claim, result, detail })
        };
        ITEMS.iter().filter_map(check).collect()
    }

    fn check_data_dir(&self, local: &MemberStatus) -> Outcome {
        let (seen, data, settings) = (self.seen, &self.seen.data, &self.seen.settings);
        let running = seen.old_dirs.iter().find(|dir| dir.is_running);
        let is_repointed =
            seen.has_newer_settings && running.is_some_and(|dir| dir.path.ends_with("member"));
        let is_db_replaced = seen.has_deleted_db && data.is_running;
        if (!data.has_db || !data.has_log || is_db_replaced) && !is_repointed {
            return Outcome::Failed(self.of_vanished_files());
        }
        let named = settings.data_dir.display();
        let (state, cause, task) = if let Some(dir) = running.filter(|_| !data.is_running) {
            let used = super::old_dirs::data_dir_of(dir).display();
            (
                State::Alarm,
                format!(
                    "etcd is using {used}, but after a restart it would use the configured data dir, {named}"
                ),
                format!(
                    "do not restart etcd yet. Change the configured data dir back to {used}. If you want to move the data dir, stop etcd first and then make a new copy"
                ),
            )
        } else if seen.has_deleted_db {
            (
                State::Alarm,
                format!(
                    "etcd is using a deleted db, and after a restart it would use different data in {named}"
                ),
                format!(
                    "do not restart etcd yet. Move {named}/member elsewhere and run doctor again"
                ),
            )
        } else if data.cluster.is_some_and(|cluster| cluster != local.cluster) {
            (
                State::Down,
                format!("the etcd instance that responded is not using the data dir {named}"),
                "another etcd is using the port, or this etcd is still running with earlier settings: stop that process if you do not need its data".to_owned(),
            )
        } else if data.is_running {
            return Outcome::Passed;
        } else {
            return Outcome::NotChecked(format!(
                "the kernel reports no lock on the files in {named}"
            ));
        };
        Outcome::Failed(Advice::new(state, cause, Step::Person(task)))
    }

    fn check_files(&self) -> Outcome {
        match (self.seen.damage(), &self.seen.files) {
            (Some(damage), _) => Outcome::Failed(self.replace(State::Damaged, damage)),
            (None, Probed::Known(_)) => Outcome::Passed,
            (None, Probed::Unknown(why)) => Outcome::NotChecked(why.clone()),
            (None, Probed::Skipped) => Outcome::NotChecked("the files were not read".to_owned()),
        }
    }

    fn check_alarms(&self, local: &MemberStatus) -> Outcome {
        if local.details.is_none() {
            return Outcome::NotChecked(
                "this etcd user does not have permission to run the check. Add --user root"
                    .to_owned(),
            );
        }
        self.of_alarms(local).into()
    }

    fn check_founding(&self) -> Outcome {
        if !self.seen.has_founded_by_itself() {
            return Outcome::Passed;
        }
        Outcome::Failed(self.of_lost_data("etcd found no data and bootstrapped an empty cluster"))
    }

    fn check_started(&self) -> Outcome {
        if !self.seen.is_held && !self.seen.has_waiting_clients {
            return Outcome::Passed;
        }
        let cause =
            "etcd is serving requests, but an attempt to stop or start this node has not finished";
        Outcome::Failed(self.start(State::Stopped, cause))
    }

    fn check_control_plane(&self) -> Outcome {
        let seen = self.seen;
        if let Some(advice) = self.of_control_plane() {
            Outcome::Failed(advice)
        } else if !seen.control_plane.unchecked.is_empty() {
            Outcome::NotChecked(seen.control_plane.unchecked.join("; "))
        } else if !seen.settings.layout.has_kubelet {
            Outcome::NotApplicable
        } else if seen.is_held {
            Outcome::NotChecked("this node is stopped".to_owned())
        } else {
            Outcome::Passed
        }
    }

    fn check_kubelet(&self) -> Outcome {
        let seen = self.seen;
        if !seen.settings.layout.has_kubelet || !seen.settings.serves_kubernetes {
            return Outcome::NotApplicable;
        }
        if let Some(time) = seen.restore_unseen_by_kubelet() {
            let cause = format!(
                "etcd was restored at {time} without a revision bump, so the running kubelet does not detect new Pods. Restart the kubelet on every other node too"
            );
            return Outcome::Failed(self.start(State::ApiServer, &cause));
        }
        match &seen.restore_after_kubelet {
            Probed::Known(Some(restore)) if restore.is_bumped.is_none() => Outcome::NotChecked(
                "etcd was restored after the kubelet started, and its db could not be read. If the restore did not bump the revision, restart the kubelet".to_owned(),
            ),
            Probed::Known(_) => Outcome::Passed,
            Probed::Unknown(why) => Outcome::NotChecked(why.clone()),
            Probed::Skipped => Outcome::NotChecked("the kubelet is not running".to_owned()),
        }
    }
}
