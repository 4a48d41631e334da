//! Three machines, each with a member, a clock and perhaps an archiver, whose steps the test takes in turn.

use std::{
    cell::RefCell,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use super::{
    DAY, SECOND,
    cluster::{Cluster, Endpoint, Keys, number},
    store::{Client, DEST, Wire, World, name, time},
};
use crate::{
    base::{finding::Severity, progress::Silent},
    error::Error,
    input::member::{self, Moment},
    jobs::Input,
    jobs::archive::{
        Event, Incident, Options,
        clock::{Clock, Now},
        dest::Dest,
        shared::Archiver,
        ship::Shipper,
        stale::StaleWalDetector,
        tidy::Tidier,
        turns::{self, Candidate},
        watch,
    },
};

/// How far the two clocks of a machine are from the true time.
#[derive(Default)]
pub struct Offsets {
    pub wall_ms: i64,
    pub running_ms: i64,
}

struct Node {
    client: Client,
    offsets: Mutex<Offsets>,
    member: Endpoint,
    wal_dir: tempfile::TempDir,
    options: Options,
    tell: Box<dyn Fn(Event<'_>) + Sync>,
}

impl Clock for Node {
    fn now(&self) -> Now {
        let (now, offsets) = (self.client.world().now_ms, self.offsets.lock().unwrap());
        Now { wall: time(now + offsets.wall_ms), running: duration(now + offsets.running_ms) }
    }
}

pub fn duration(ms: i64) -> Duration {
    Duration::from_millis(ms.try_into().unwrap())
}

#[derive(Default)]
pub struct Told {
    pub incidents: Vec<Incident>,
    pub lines: Vec<String>,
}

/// All that outlives an archiver.
pub struct Site {
    nodes: [Node; 3],
    reader: Client,
    told: Arc<Mutex<Told>>,
}

impl Site {
    /// `choose` changes the options of each machine.
    pub fn new(seed: u64, choose: impl Fn(usize, &mut Options)) -> Self {
        let world = World {
            now_ms: 20_000 * DAY,
            random: fastrand::Rng::with_seed(seed),
            ..World::default()
        };
        let reader = Client { world: Arc::new(world.into()), wire: 3 };
        let (cluster, told) = (Arc::<Mutex<Cluster>>::default(), Arc::<Mutex<Told>>::default());
        let nodes = [0, 1, 2].map(|wire| {
            let (client, wal_dir) =
                (Client { wire, ..reader.clone() }, tempfile::tempdir().unwrap());
            cluster.lock().unwrap().disks[wire].wal_dir = wal_dir.path().into();
            let mut options = Options { standby: true, ..Options::default() };
            options.reading.unpacking.stores = Some(Arc::new(client.clone()));
            choose(wire, &mut options);
            let (own, told) = (client.clone(), Arc::clone(&told));
            let tell =
                Box::new(move |event: Event<'_>| record(&own, &mut told.lock().unwrap(), &event));
            let member = Endpoint(Arc::clone(&cluster), wire);
            Node { client, offsets: Mutex::default(), member, wal_dir, options, tell }
        });
        let mut cluster = cluster.lock().unwrap();
        (cluster.id, cluster.name, cluster.version) = (1, "prod", "3.5.1");
        cluster.start_anew(0);
        Self { nodes, reader, told }
    }

    pub fn world(&self) -> MutexGuard<'_, World> {
        self.reader.world()
    }

    pub fn now(&self) -> i64 {
        self.world().now_ms
    }

    pub fn cluster(&self) -> MutexGuard<'_, Cluster> {
        self.nodes[0].member.0.lock().unwrap()
    }

    pub fn offsets(&self, node: usize) -> MutexGuard<'_, Offsets> {
        self.nodes[node].offsets.lock().unwrap()
    }

    pub fn say(&self, line: String) {
        self.told.lock().unwrap().lines.push(line);
    }

    pub fn count(&self, is_wanted: impl Fn(&Incident) -> bool) -> usize {
        self.told.lock().unwrap().incidents.iter().filter(|it| is_wanted(it)).count()
    }

    pub fn bases(&self) -> Vec<PathBuf> {
        self.world().objects.keys().filter(|name| name.contains("/base-")).map(Into::into).collect()
    }

    pub fn reading(&self) -> member::Options {
        let mut options = member::Options::default();
        options.unpacking.stores = Some(Arc::new(self.reader.clone()));
        options
    }

    /// The keys of a moment, and the warnings about it.
    pub fn read(
        &self,
        path: &Path,
        moment: Option<Moment>,
    ) -> Result<(Keys, Vec<&'static str>), Error> {
        let input = Input::open(path, &member::Options { moment, ..self.reading() }, &Silent)?;
        input.require_whole()?;
        let revision =
            if let Some(Moment::Revision(wanted)) = moment { Some(wanted) } else { None };
        let view = input.view(revision, &Silent)?;
        let keys = view
            .prefix(b"")
            .map(|it| it.unwrap().1.kv)
            .map(|kv| (kv.key.to_vec(), number(kv.value)));
        let warnings = input.remarks().iter().filter(|it| it.severity != Severity::Note);
        Ok((keys.collect(), warnings.map(|it| it.code.as_str()).collect()))
    }

    pub fn before(&self, ms: i64) -> Result<(Keys, Vec<&'static str>), Error> {
        self.read(DEST.as_ref(), Some(Moment::Before(time(ms))))
    }

    pub fn newest(&self) -> Keys {
        self.read(DEST.as_ref(), None).unwrap().0
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if let (true, Ok(told), Ok(world)) =
            (std::thread::panicking(), self.told.lock(), self.reader.world.lock())
        {
            let last = told.lines.iter().rev().take(100).rev();
            last.chain(world.objects.keys()).for_each(|line| eprintln!("{line}"));
        }
    }
}

fn record(client: &Client, told: &mut Told, event: &Event<'_>) {
    let mut world = client.world();
    if let Event::Incident(Incident::Removing { files, .. }) = event {
        world.announced.extend(files.iter().map(|file| name(file)));
    }
    let text = match event {
        Event::Incident(incident) => return told.incidents.push((*incident).clone()),
        Event::Note(text) | Event::Alert(text) => (*text).to_owned(),
        Event::Trouble(work, error) => format!("{work}: {error:?}"),
    };
    told.lines.push(format!("{} {}: {text}", world.now_ms, client.wire));
}

struct Process<'p> {
    node: &'p Node,
    archiver: Archiver<'p>,
    candidate: Candidate,
    lookout: StaleWalDetector,
    turn: Option<(RefCell<Shipper>, Tidier)>,
}

impl Process<'_> {
    /// One step of each thread. They try again after errors.
    fn step(&mut self) -> Result<(), Error> {
        let archiver = &self.archiver;
        let _ = (archiver.dest.keep_lock_alive(), watch::ask(archiver));
        self.lookout.step(archiver)?;
        let Some((shipper, tidier)) = &mut self.turn else {
            self.turn = self.candidate.step(archiver)?.map(|it| (it.into(), Tidier::new()));
            return Ok(());
        };
        if turns::is_over(archiver) {
            let _ = shipper.get_mut().finish(archiver);
            archiver.dest.lock.release();
            self.candidate.resume(archiver);
            self.turn = None;
            return Ok(());
        }
        let _ = shipper.get_mut().step(archiver);
        tidier.step(archiver, &|| {
            self.node.client.world().now_ms += SECOND;
            let _ = (
                archiver.dest.keep_lock_alive(),
                watch::ask(archiver),
                shipper.borrow_mut().step(archiver),
            );
        });
        Ok(())
    }
}

/// What the client knows after a put.
#[derive(Clone, Debug)]
pub struct Acknowledged {
    pub ms: i64,
    pub revision: i64,
    pub keys: Keys,
}

pub struct Bed<'b> {
    pub site: &'b Site,
    processes: [Option<Process<'b>>; 3],
    pub record: Vec<Acknowledged>,
    /// The errors with which archivers have ended.
    pub ends: Vec<String>,
}

impl<'b> Bed<'b> {
    /// Starts the archivers of `nodes` beside a cluster with some keys.
    pub fn new(site: &'b Site, nodes: &[usize]) -> Self {
        let mut bed =
            Self { site, processes: Default::default(), record: Vec::new(), ends: Vec::new() };
        (0..8).for_each(|key| drop(bed.put(key)));
        nodes.iter().for_each(|node| bed.start(*node));
        bed.settle();
        bed
    }

    pub fn put(&mut self, key: u8) -> Acknowledged {
        let mut cluster = self.site.cluster();
        cluster.put(key);
        self.site.world().now_ms += 10;
        let put = Acknowledged {
            ms: self.site.now() - 5,
            revision: cluster.revision(),
            keys: cluster.keys(),
        };
        self.record.push(put.clone());
        put
    }

    pub fn start(&mut self, number: usize) {
        self.site.world().wires[number] = Wire::default();
        self.site.offsets(number).running_ms = -self.site.now();
        let node = &self.site.nodes[number];
        let archiver = Archiver {
            wal_dir: node.wal_dir.path(),
            dest: Dest::open(DEST.as_ref(), &[], &node.options.reading.unpacking, node).unwrap(),
            member: &node.member,
            clock: node,
            options: &node.options,
            progress: &Silent,
            tell: &*node.tell,
            shared: Mutex::default(),
        };
        self.processes[number] = Some(Process {
            node,
            archiver,
            candidate: Candidate::new(),
            lookout: StaleWalDetector::default(),
            turn: None,
        });
    }

    pub fn kill(&mut self, node: usize) {
        self.processes[node] = None;
    }

    /// An archiver whose request hangs is paused.
    fn awake(&self) -> impl Iterator<Item = (usize, &Process<'b>)> {
        let awake = (0..3).filter(|node| self.site.world().wires[*node].hanging.is_none());
        awake.filter_map(|node| Some((node, self.processes[node].as_ref()?)))
    }

    pub fn writers(&self) -> Vec<usize> {
        self.awake().filter(|(_, it)| it.turn.is_some()).map(|(node, _)| node).collect()
    }

    /// Lets time pass, and each archiver take a step. The writer is first, as if it had renewed its lock all the time.
    pub fn tick(&mut self, ms: i64) {
        self.site.world().now_ms += ms;
        let mut order = Vec::from_iter(self.awake().map(|(node, it)| (it.turn.is_none(), node)));
        order.sort_unstable();
        for (_, node) in order {
            if let Some(Err(error)) = self.processes[node].as_mut().map(Process::step) {
                self.ends.push(format!("{error:?}"));
                self.kill(node);
            }
        }
    }

    /// So many ticks, each just after a put.
    pub fn work(&mut self, ticks: u8, ms: i64) {
        for tick in 0..ticks {
            self.site.world().now_ms += ms;
            self.put(tick % 2);
            self.tick(0);
        }
    }

    /// Goes on until there is one writer, and it has stored every write and a base.
    pub fn settle(&mut self) {
        let (site, since) = (self.site, self.site.now());
        let is_settled = |process: &Process<'_>| {
            let (turn, waited) = (&process.archiver.shared().turn, duration(site.now() - since));
            turn.complete_until
                .is_some_and(|complete_until| process.node.now().since(complete_until) < waited)
                && turn.stored.as_ref().map(|it| &it.0.path)
                    == turn.newest_base.as_ref().map(|it| &it.0)
        };
        for _ in 0..100 {
            self.tick(7 * SECOND);
            if matches!(self.writers()[..], [one] if self.processes[one].as_ref().is_some_and(is_settled))
            {
                return;
            }
        }
        panic!("the writers are {:?}, after {:?}", self.writers(), self.ends);
    }
}
