//! `alarms`: lists the active alarms.

use anyhow::Result;
use etcdsnap_engine::jobs::alarms::{Alarm, alarms};

use super::{Context, say_findings};
use crate::{
    args::{Format, InputAt},
    exit::Answer,
    input,
    output::{self, Table},
};

/// Lists the active alarms.
pub fn run(context: &Context, args: &InputAt) -> Result<Answer> {
    let reading = input::at_moment(context, args)?;
    let answered =
        context.with_input_notes_printed(alarms(&args.input.path, &reading, &context.ui)?);
    let exit = say_findings(&answered.answer.findings);
    let alarms = &answered.answer.alarms;
    let text = match context.global.format {
        Format::Simple => alarms.iter().map(line).collect(),
        Format::Fields => alarms.iter().map(fields).collect(),
        Format::Table => {
            let mut table = Table::new(&["MEMBER ID", "ALARM"]).left_aligned();
            alarms.iter().for_each(|alarm| {
                table.row(vec![alarm.member_id.to_string(), alarm.alarm.clone()])
            });
            table.render()
        }
        Format::Json => output::json(&answered)?,
    };
    Ok(Answer::new(text, exit))
}

/// Formats an alarm like `etcdctl alarm list`.
fn line(alarm: &Alarm) -> String {
    format!("memberID:{} alarm:{} \n", alarm.member_id.0, alarm.alarm)
}

fn fields(alarm: &Alarm) -> String {
    let member = alarm.member_id.0.to_string();
    output::fields(&[("MemberID", member), ("AlarmType", alarm.alarm.clone())]) + "\n"
}
