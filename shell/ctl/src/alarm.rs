//! `alarm list` and `alarm disarm`.

use crate::print::{Format, Object, Style, array, fields_header, fields_line, json_header};
use crate::session::{Session, block_on};
use cli::{Command, Failure, Invocation, print};
use prost::Message;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::AlarmType;
use proto::etcdserverpb::alarm_request::AlarmAction;

pub(crate) const COMMANDS: &[Command] = &[
    Command { name: "disarm", about: "Disarms all alarms", run: Some(disarm), ..Command::EMPTY },
    Command { name: "list", about: "Lists active alarms", run: Some(list), ..Command::EMPTY },
];

const ALL: pb::AlarmRequest =
    pb::AlarmRequest { action: AlarmAction::Get as i32, member_id: 0, alarm: AlarmType::None as i32 };

fn list(invocation: &Invocation) -> Result<(), Failure> {
    let session = session(invocation, "list")?;
    let response = block_on(session.client()?.alarm(ALL))?.map_err(Failure::error)?;
    session.check_format(&Format::OF_KEYS)?;
    print(text(&response, session.style));
    Ok(())
}

/// One after the other; the answer lists those that were disarmed and has no header.
fn disarm(invocation: &Invocation) -> Result<(), Failure> {
    let session = session(invocation, "disarm")?;
    let client = session.client()?;
    let disarming = async {
        let mut disarmed = pb::AlarmResponse::default();
        for pb::AlarmMember { member_id, alarm } in client.alarm(ALL).await?.alarms {
            let request = pb::AlarmRequest { action: AlarmAction::Deactivate as i32, member_id, alarm };
            disarmed.alarms.extend(client.alarm(request).await?.alarms);
        }
        Ok::<_, client::Error>(disarmed)
    };
    let disarmed = block_on(disarming)?.map_err(Failure::error)?;
    session.check_format(&Format::OF_KEYS)?;
    print(text(&disarmed, session.style));
    Ok(())
}

fn session(invocation: &Invocation, name: &str) -> Result<Session, Failure> {
    if !invocation.args.is_empty() {
        return Err(Failure::arguments(format!("alarm {name} command accepts no arguments")));
    }
    Session::new(invocation, &Format::ALL)
}

fn text(response: &pb::AlarmResponse, style: Style) -> Vec<u8> {
    let kind = |alarm: &pb::AlarmMember| match AlarmType::try_from(alarm.alarm) {
        Ok(kind) => kind.as_str_name().to_owned(),
        Err(_) => alarm.alarm.to_string(),
    };
    match style.format {
        Format::Json => {
            let alarm = |alarm: &pb::AlarmMember| {
                Object::new().scalar("memberID", alarm.member_id).scalar("alarm", alarm.alarm).finish()
            };
            let alarms = (!response.alarms.is_empty()).then(|| array(response.alarms.iter().map(alarm)));
            let header = response.header.as_ref().map(json_header);
            (Object::new().optional("header", header).optional("alarms", alarms).finish() + "\n").into_bytes()
        }
        Format::Fields => {
            let mut out = fields_header(response.header, style.is_hex);
            for alarm in &response.alarms {
                let id = alarm.member_id;
                out +=
                    &fields_line("MemberID", if style.is_hex { format!("{id:x}") } else { id.to_string() });
                out += &fields_line("AlarmType", kind(alarm));
                out.push('\n');
            }
            out.into_bytes()
        }
        Format::Protobuf => response.encode_to_vec(),
        _ => {
            let line = |alarm: &pb::AlarmMember| match alarm.member_id {
                0 => format!("alarm:{}\n", kind(alarm)),
                id => format!("memberID:{id} alarm:{}\n", kind(alarm)),
            };
            response.alarms.iter().map(line).collect::<String>().into_bytes()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarms_are_shown_as_the_reference_shows_them() {
        let alarms = vec![pb::AlarmMember { member_id: 0xabc, alarm: 1 }];
        let response = pb::AlarmResponse { header: None, alarms };
        let text = |format, is_hex| {
            let style = Style { format, is_hex, is_value_only: false };
            String::from_utf8(text(&response, style)).unwrap()
        };
        assert_eq!(text(Format::Simple, false), "memberID:2748 alarm:NOSPACE\n");
        assert_eq!(text(Format::Json, false), "{\"alarms\":[{\"memberID\":2748,\"alarm\":1}]}\n");
        assert!(text(Format::Fields, true).ends_with("\"MemberID\" : abc\n\"AlarmType\" : NOSPACE\n\n"));
    }
}
