//! `salvage`: saves the readable data of a damaged db into a new data dir or db file.

use std::collections::BTreeSet;

use anyhow::{Result, anyhow};
use etcdsnap_engine::{
    finding::{Code, Consequence, Finding, Place, Severity, counted},
    internal::{archive::has_packed_extension, shell},
    jobs::salvage::{Destination, Options, Salvaged, salvage},
    restore::{self, Target},
    salvage::{BucketFrom, LostPages, LostRecord, Sizing},
};

use super::{
    Context,
    restore::{render_start_commands, should_show_finding},
    written::{DRY_RUN, Fact},
};
use crate::{
    args::{self, Format},
    exit::{Answer, Exit},
    input,
    output::{
        self, Judgement, LISTED, Table, Tone, Verdict, escape, finding_line, visible, wrapped,
    },
    request::Request,
};

/// The maximum number of items of each kind that `--verbose` prints. JSON has all of them.
const LISTED_IF_VERBOSE: usize = 20;

/// Saves the readable data, and prints what is lost.
pub fn run(context: &Context, args: &args::Salvage) -> Result<Answer> {
    let mut options = Options::default();
    (options.access, options.unpacking) = (input::access(context)?, context.unpacking.clone());
    (options.no_wal, options.wal_dir) = (args.no_wal, args.source_wal_dir.clone());
    (options.commit, options.include_freed) = (args.which.commit.into(), args.include_freed);
    options.dry_run = args.dry_run;

    let salvaged = salvage(&args.path, &destination(args)?, &options, &context.ui)?;
    context.warn_if_file_replaced(&salvaged.output);
    if context.global.format != Format::Simple {
        let warnings = salvaged.findings.iter().filter(|it| it.severity == Severity::Warning);
        warnings.for_each(|finding| context.warn(&output::finding(finding)));
    }

    let exit = Exit::from(salvaged.integrity);
    let text = match context.global.format {
        Format::Json => output::json(&salvaged)?,
        Format::Simple => return Ok(Answer::judging(judge(args, &salvaged), exit)),
        Format::Fields => output::fields(&fields(&salvaged)),
        Format::Table => Table::of_fields(fields(&salvaged)).render(),
    };
    Ok(Answer::new(text, exit))
}

/// Chooses a db file as the output if its name ends in `.db`, and data dirs otherwise. Refuses the
/// flags that do not apply to a db file.
fn destination(args: &args::Salvage) -> Result<Destination> {
    let (path, owner) = (args.output.clone(), args.owner);
    if has_packed_extension(&path) && !path.is_dir() {
        return Err(anyhow!(
            "the name {} implies a compressed or encrypted file, which salvage cannot write. Specify a name that ends in .db, then compress or encrypt that file with `etcdsnap save`",
            path.display()
        ));
    }

    if path.extension().is_some_and(|extension| extension == "db") {
        let data_dir_flags = [
            ("--all-members", args.all_members),
            ("--wal-dir", args.wal_dir.is_some()),
            ("--clear-alarms", args.clear_alarms),
            ("--cancel-downgrade", args.cancel_downgrade),
            ("--disable-auth", args.disable_auth),
            ("--for-etcd", args.for_etcd.is_some()),
            ("--bump-revision", args.bump_revision.is_some_and(|bump| bump > 0)),
            ("--mark-compacted", args.mark_compacted),
        ];
        if let Some((flag, _)) = data_dir_flags.into_iter().find(|(_, is_given)| *is_given) {
            return Err(anyhow!(
                "{flag} applies to a data dir, but {} is a db file",
                path.display()
            ));
        }
        return Ok(Destination::Db { path, owner });
    }

    let membership = &args.membership;
    let target = if args.all_members {
        Target::All { root: path, wal_root: args.wal_dir.clone() }
    } else {
        Target::One {
            name: membership.name().to_owned(),
            initial_advertise_peer_urls: membership.initial_advertise_peer_urls().to_owned(),
            data_dir: path,
            wal_dir: args.wal_dir.clone(),
        }
    };

    let mut options = restore::Options::default();
    membership.initial_cluster().clone_into(&mut options.initial_cluster);
    membership.initial_cluster_token().clone_into(&mut options.initial_cluster_token);
    options.target = target;
    options.contents.clear_alarms = args.clear_alarms;
    options.contents.cancel_downgrade = args.cancel_downgrade;
    options.contents.disable_auth = args.disable_auth;
    options.contents.for_etcd = args.for_etcd;
    options.contents.keep_revision = args.bump_revision == Some(0);
    options.bump_revision = args.bump_revision.unwrap_or_default();
    options.mark_compacted = args.mark_compacted;
    options.owner = owner;
    Ok(Destination::DataDirs(Box::new(options)))
}

fn fields(salvaged: &Salvaged) -> Vec<(&'static str, String)> {
    let Salvaged { report, keys, .. } = salvaged;
    let pages: u64 = report.pages.lost.iter().map(|lost| lost.count).sum();
    vec![
        ("Output", escape(&salvaged.output.path.display().to_string())),
        ("Whole", salvaged.whole.to_string()),
        ("Revision", salvaged.revision.to_string()),
        ("Compact revision", salvaged.compact_revision.to_string()),
        ("Keys", keys.live.to_string()),
        ("Keys doubtful", keys.doubtful.to_string()),
        ("Records from the tree", report.records.tree.to_string()),
        ("Records from loose pages", report.records.found.to_string()),
        ("Records damaged", salvaged.damaged_records.len().to_string()),
        ("Records lost", report.records.lost.to_string()),
        ("Pages lost", pages.to_string()),
        ("Entries replayed", salvaged.wal.entries_replayed.to_string()),
    ]
}

/// Returns the first line of the answer, which says how complete the salvaged data is.
fn verdict(salvaged: &Salvaged) -> Verdict {
    let (title, tone, qualifier) = match (salvaged.whole, salvaged.is_all_there()) {
        (true, _) => ("SALVAGED", Tone::Good, "and nothing is lost"),
        (false, true) => ("SALVAGED WITH DAMAGE", Tone::Bad, "with the same damage as the source"),
        _ if salvaged.findings.iter().any(is_loss_outside_db) => {
            ("PARTLY SALVAGED", Tone::Bad, "but some data is lost or unverified")
        }
        _ if salvaged.wal.replaces_db => {
            ("SALVAGED", Tone::Uneasy, "from a damaged db and its complete WAL")
        }
        _ if salvaged.wal.records_supplied > 0 => (
            "SALVAGED",
            Tone::Uneasy,
            "from a damaged db, with the lost values recovered from the WAL",
        ),
        (false, false) => ("PARTLY SALVAGED", Tone::Bad, "but some data is lost or unverified"),
    };
    let would = if salvaged.output.dry_run { "WOULD BE " } else { "" };
    let keys = counted(salvaged.keys.live, "key", "keys");
    Verdict::new(&format!("{would}{title}"), tone, &format!("{keys}, {qualifier}"))
}

/// Whether `finding` shows a loss that the WAL has not made up for.
fn is_loss_outside_db(finding: &Finding) -> bool {
    use Consequence::{LaterWritesMissing, V2DataMissing, WritesElsewhere, WritesMissing};
    finding.consequences().any(|it| {
        matches!(it, WritesMissing | LaterWritesMissing | WritesElsewhere | V2DataMissing)
    })
}

/// How much an answer says about the damage.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Detail {
    /// It says where the data was found, and lists the first items of each kind.
    Listed,
    /// It counts what is lost, and shows one finding of each kind.
    Counted,
}

/// Builds the answer in the default format. Without `--verbose`, the lists are folded if they do
/// not fit a screen.
fn judge(args: &args::Salvage, salvaged: &Salvaged) -> Judgement {
    let listed = judge_with(args, salvaged, Detail::Listed);
    if listed.fits_screen() || output::is_verbose() {
        listed
    } else {
        judge_with(args, salvaged, Detail::Counted)
    }
}

/// Formats the facts, the losses, the findings and the next steps.
fn judge_with(args: &args::Salvage, salvaged: &Salvaged, detail: Detail) -> Judgement {
    let Salvaged { keys, report, .. } = salvaged;
    let mut facts = vec![
        ("output", escape(&salvaged.output.path.display().to_string())),
        ("revision", salvaged.revision.to_string()),
    ];
    if keys.doubtful > 0 || output::is_verbose() {
        facts.push(("unverified", unverified_keys(salvaged, detail)));
    }
    let cluster_id = salvaged.cluster_id.filter(|_| output::is_verbose());
    facts.extend(cluster_id.map(|id| ("cluster", format!("{id}, with new member IDs"))));
    match detail {
        Detail::Listed => facts.extend(describe_sources(salvaged)),
        Detail::Counted => facts.extend(count_losses(salvaged)),
    }
    facts.extend(describe_lost_buckets(salvaged));
    facts.extend(describe_wal_use(salvaged));
    let mut text = output::fact_lines(&facts);

    if !report.source.tree.is_newest() && !salvaged.is_all_there() && !salvaged.wal.replaces_db {
        text += &finding_line(
            "warning: the latest changes to authentication, leases and members may also be missing",
        );
    }
    if detail == Detail::Listed {
        text += &render_losses(salvaged);
        let damaged = salvaged
            .damaged_records
            .iter()
            .map(|entry| output::with_hints_and_code(&entry.message, entry.code));
        text += &render_list(
            "damaged records that were copied unchanged (`etcdsnap verify` will also report them in the output file):",
            damaged,
            salvaged.damaged_records.len() as u64,
        );
    }
    if salvaged.freed_may_help {
        text += &finding_line(
            "note: free pages may still contain the missing records; pass --include-freed to use them",
        );
    }
    if report.compaction != report.compact_revision && report.compaction > 0 {
        let revision = report.compaction;
        text += &finding_line(&format!(
            "note: the history may have gaps, so it is marked as compacted to revision {revision}"
        ));
    }

    let doubtful = salvaged
        .doubtful
        .iter()
        .map(|entry| format!("{}  {} ({})", visible(&entry.key.0), entry.revision, entry.doubt));
    if output::is_verbose() {
        text += &render_list("unverified keys:", doubtful, keys.doubtful);
    }
    if detail == Detail::Listed {
        let missing = salvaged.possibly_missing.iter().map(|key| visible(&key.0));
        let title = "keys that the WAL puts, but that may be missing:";
        text += &render_list(title, missing, salvaged.possibly_missing.len() as u64);
    }

    let (notes, mut problems): (Vec<_>, Vec<_>) =
        other_findings(salvaged).into_iter().partition(|it| it.severity == Severity::Note);
    if detail == Detail::Counted {
        // Each alarm has its own effect on the new cluster.
        let mut kinds = BTreeSet::new();
        problems.retain(|it| kinds.insert((it.severity, it.code)) || it.code == Code::Alarm);
    }
    let (main, others) = output::main_findings(&problems);
    for line in main.into_iter().chain(&notes).map(output::finding).chain(others) {
        text += &finding_line(&line);
    }
    let has_only_copied_damage = !salvaged.whole && salvaged.is_all_there();
    if has_only_copied_damage && args.path.is_dir() && args.source_wal_dir.is_none() {
        let doctor = Request::new("doctor", [&args.path]).to_string();
        text += &output::command_line("To see whether the WAL can repair this, run: ", &doctor);
    }
    if detail == Detail::Counted {
        text += &wrapped("", "Add --verbose to list the losses and all findings.");
    }
    text += &old_members_and_space(salvaged);

    let dry_run = if salvaged.output.dry_run { DRY_RUN } else { "" };
    let next = render_start_commands(&salvaged.restored, salvaged.output.dry_run) + dry_run;
    Judgement { verdict: verdict(salvaged), causes: String::new(), details: text, next }
}

/// Counts the unverified keys, and names the first if there is room, unless `--verbose` lists them
/// below.
fn unverified_keys(salvaged: &Salvaged, detail: Detail) -> String {
    let count = counted(salvaged.keys.doubtful, "key", "keys");
    if output::is_verbose() || detail == Detail::Counted {
        return count;
    }
    let names =
        Vec::from_iter(salvaged.doubtful.iter().take(LISTED).map(|entry| visible(&entry.key.0)));
    let more = if salvaged.keys.doubtful > names.len() as u64 { " …" } else { "" };
    format!("{count} ({}{more}). --verbose gives the reasons", names.join(" "))
}

/// Describes where the data was found.
fn describe_sources(salvaged: &Salvaged) -> Vec<Fact<'static>> {
    let report = &salvaged.report;
    let (source, records) = (&report.source, report.records);
    let mut facts = Vec::new();
    if !source.tree.is_newest() || output::is_verbose() {
        facts.push(("read from", source.tree.to_string()));
    }
    let has_gaps = report.buckets.iter().any(|bucket| bucket.from != BucketFrom::Tree);
    let older_tree =
        source.older_tree.filter(|_| has_gaps && (!salvaged.whole || output::is_verbose()));
    facts.extend(older_tree.map(|older| ("gaps", format!("filled from {older}"))));
    if output::is_verbose() {
        let counts = format!(
            "{} from the page tree, {} from pages recognised by their content, {} skipped as outdated",
            records.tree, records.found, records.superseded
        );
        facts.push(("records", counts));
    }
    if source.sizing != Sizing::Meta {
        facts.push(("page size", format!("{} ({})", source.page_size, source.sizing.as_str())));
    }

    let is_found_outside_tree = |from| ![BucketFrom::Tree, BucketFrom::Lost].contains(from);
    for bucket in report.buckets.iter().filter(|bucket| is_found_outside_tree(&bucket.from)) {
        let (name, from) = (visible(bucket.name.as_bytes()), bucket.from.as_str());
        let records = counted(bucket.records, "record", "records");
        facts.push(("bucket", format!("{name} has {records} ({from})")));
    }
    facts
}

fn describe_lost_buckets(salvaged: &Salvaged) -> Option<Fact<'static>> {
    let lost = salvaged.report.buckets.iter().filter(|bucket| bucket.from == BucketFrom::Lost);
    let names = Vec::from_iter(lost.map(|bucket| visible(bucket.name.as_bytes())));
    (!names.is_empty()).then(|| ("buckets", format!("lost: {}", names.join(", "))))
}

fn describe_wal_use(salvaged: &Salvaged) -> Vec<Fact<'static>> {
    let wal = &salvaged.wal;
    let mut facts = Vec::new();
    if wal.records_supplied > 0 {
        let records = counted(wal.records_supplied, "record", "records");
        facts.push(("WAL", format!("supplied {records} missing from the db")));
    }
    let applied = match (&wal.not_applied, wal.after_index) {
        (Some(reason), _) => Some(format!("NOT APPLIED: {}", escape(reason))),
        _ if wal.replaces_db => {
            Some("used to rebuild all of the data, because the db is missing records".to_owned())
        }
        (None, Some(after)) if wal.entries_replayed > 0 => {
            let entries = counted(wal.entries_replayed, "entry", "entries");
            Some(format!("{entries} applied, after entry {after}"))
        }
        _ => None,
    };
    facts.extend(applied.map(|text| ("WAL", text)));
    facts
}

/// Describes which parts of the source could not be read.
fn render_losses(salvaged: &Salvaged) -> String {
    if salvaged.whole {
        return String::new();
    }

    let report = &salvaged.report;
    let (pages, keys) = (&report.pages, &report.keys);
    let mut text =
        render_list("", pages.lost.iter().map(describe_lost_pages), pages.lost.len() as u64);
    let misnamed = pages.misnamed.iter().map(|page| {
        format!(
            "page {} has page number {} in its header, but was used because its keys match its position in the tree",
            page.page, page.names
        )
    });
    text += &render_list("", misnamed, pages.misnamed.len() as u64);
    if report.source.metas < 2 {
        text += &format!("  only {} of the 2 meta pages can be used\n", report.source.metas);
    }
    if pages.unknown > 0 && !report.keys_are_whole() {
        text += &format!("  {} with unknown contents\n", counted(pages.unknown, "page", "pages"));
    }
    text +=
        &render_list("", keys.lost_records.iter().map(describe_lost_record), report.records.lost);
    text += &render_list("", keys.holes.iter().map(ToString::to_string), keys.hole_count);

    if text.is_empty() { text } else { format!("{}:\n{text}", loss_title(salvaged)) }
}

fn loss_title(salvaged: &Salvaged) -> &'static str {
    if salvaged.wal.replaces_db { "lost in the db" } else { "lost" }
}

/// Counts what [`render_losses`] lists, the damaged records, and the keys that may be missing.
fn count_losses(salvaged: &Salvaged) -> Vec<Fact<'static>> {
    let report = &salvaged.report;
    let count = |count: u64, one, several| (count > 0).then(|| counted(count, one, several));

    let losses = [
        count(report.pages.lost.iter().map(|lost| lost.count).sum(), "page", "pages"),
        count(2_usize.saturating_sub(report.source.metas) as u64, "meta page", "meta pages"),
        count(report.records.lost, "record", "records"),
        count(report.keys.hole_count, "range of revisions", "ranges of revisions")
            .map(|ranges| format!("up to {ranges}")),
    ];
    let losses = Vec::from_iter(losses.into_iter().flatten().filter(|_| !salvaged.whole));
    let damaged = count(salvaged.damaged_records.len() as u64, "record", "records");
    let missing = count(salvaged.possibly_missing.len() as u64, "key", "keys");

    let facts = [
        (!losses.is_empty()).then(|| (loss_title(salvaged), losses.join(", "))),
        damaged.map(|records| ("damaged", format!("{records}, copied unchanged"))),
        missing.map(|keys| ("missing", format!("possibly {keys} that the WAL puts"))),
    ];
    facts.into_iter().flatten().collect()
}

fn describe_lost_pages(lost: &LostPages) -> String {
    let last = lost.first.0.saturating_add(lost.count - 1);
    let pages = match lost.count {
        1 => format!("page {last}"),
        _ => format!("pages {} to {last}", lost.first),
    };
    let bucket = match lost.bucket.as_str() {
        "" => String::new(),
        name => format!(" of bucket {}", visible(name.as_bytes())),
    };
    format!("{pages}{bucket}: {}", lost.why)
}

fn describe_lost_record(lost: &LostRecord) -> String {
    let unknown = |what: &str| format!("unknown {what}");
    let revision = lost.revision.map(|revision| format!("revision {revision}"));
    let key = lost.key.as_ref().map(|key| format!("key {}", visible(&key.0)));
    let (revision, key) =
        (revision.unwrap_or_else(|| unknown("revision")), key.unwrap_or_else(|| unknown("key")));
    format!("page {} element {}: {revision}, {key}", lost.page, lost.index)
}

/// Formats the first of `count` lines below `title`, and says how many more there are. Returns an
/// empty text if there are none.
fn render_list(title: &str, lines: impl Iterator<Item = String>, count: u64) -> String {
    let shown = if output::is_verbose() { LISTED_IF_VERBOSE } else { LISTED };
    let lines: String = lines.take(shown).map(|line| wrapped("  ", &line)).collect();
    let title = if title.is_empty() || count == 0 { String::new() } else { wrapped("", title) };
    let more = match count.saturating_sub(shown as u64) {
        0 => String::new(),
        more => format!("  … and {more} more; -w json lists them\n"),
    };
    title + &lines + &more
}

/// Returns the findings that are not already listed with their records.
fn other_findings(salvaged: &Salvaged) -> Vec<Finding> {
    let is_listed = |finding: &&Finding| {
        finding.severity == Severity::Damage
            && matches!(finding.place, Place::Revision { .. })
            && !salvaged.damaged_records.is_empty()
    };
    salvaged
        .findings
        .iter()
        .filter(|finding| !is_listed(finding) && should_show_finding(finding))
        .cloned()
        .collect()
}

/// Formats the flags that would keep the old members and, in a dry run, the disk space needed.
fn old_members_and_space(salvaged: &Salvaged) -> String {
    let mut text = String::new();
    if let Some(old) = &salvaged.old_cluster {
        let flags = shell::line(["--all-members", "--initial-cluster", old]);
        text += "To keep the old members, run salvage with these flags:\n";
        text += &output::command_line("  ", &visible(flags.as_bytes()));
    }
    if salvaged.output.dry_run {
        text += &output::render_planned_space(&salvaged.planned);
    }
    text
}
