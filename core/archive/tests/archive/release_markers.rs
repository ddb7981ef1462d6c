//! Entries whose effect depends on a later release marker.

use crate::common::{Machine, put_entry};
use crate::standby::Second;
use crate::world::World;
use archive::Target;
use membership::PeerRelease;
use prost::Message;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::*;
use proto::raftpb::{self, Entry, MessageType};
use types::{MemberId, RequestId, Version};
use vfs::mem::MemDisk;

/// Commits entries that a Go member has proposed.
fn forward(world: &mut World, data: Vec<bytes::Bytes>) {
    let machine = world.node.machine.get_mut();
    let entries = data.into_iter().map(|data| Entry { data: Some(data), ..Default::default() }).collect();
    let (r#type, to) = (MessageType::MsgProp.into(), machine.member.status().leader.unwrap().0);
    let proposal = raftpb::Message { r#type, from: 7, to, entries, ..Default::default() };
    machine.member.handle(node::Input::Message(Box::new(proposal)));
    machine.run();
    world.applied();
}

#[test]
fn a_restore_and_a_standby_find_a_marker_in_a_later_segment_and_beyond_its_target() {
    for (patch, deletes) in [(33, 1), (37, 0)] {
        let mut world = World::new(|it| {
            it.config.hold = Some(Version::new(3, 5, 0));
            *it.node.machine.get_mut() = Machine::boot(MemDisk::new(), it.config.clone()).unwrap();
        });
        world.add_learner();
        let peer = (MemberId(u64::MAX), PeerRelease::Etcd(Version::new(3, 5, patch)));
        world.node.machine.get_mut().member.set_peer_releases(&[peer]);
        world.write_for(6);
        let mut second = Second::of(&world);
        let (root, empty) = (|| "root".to_owned(), InternalRaftRequest::default);
        let (action, alarm) = (AlarmAction::Activate.into(), AlarmType::Nospace.into());
        for request in [
            InternalRaftRequest {
                alarm: Some(AlarmRequest { action, alarm, member_id: u64::MAX }),
                ..empty()
            },
            InternalRaftRequest {
                auth_user_add: Some(AuthUserAddRequest { name: root(), ..Default::default() }),
                ..empty()
            },
            InternalRaftRequest {
                auth_user_grant_role: Some(AuthUserGrantRoleRequest { user: root(), role: root() }),
                ..empty()
            },
            InternalRaftRequest { auth_enable: Some(AuthEnableRequest {}), ..empty() },
        ] {
            world.propose(request);
        }
        let (revision, index) = (world.revision(), world.node.machine.borrow().member.status().last.0 + 1);
        let delete_range = Some(DeleteRangeRequest { key: "k1".into(), ..Default::default() });
        let anonymous = InternalRaftRequest { delete_range, ..empty() }.encode_to_vec().into();
        // The alarm rejects them; they fill a segment.
        let puts = vec![put_entry(RequestId(1), "k", &"v".repeat(1 << 20)); 6];
        forward(&mut world, [vec![anonymous], puts].concat());
        world.pass(6);
        assert_eq!(world.revision(), revision + deletes);
        let timeline = &world.store.timelines()[0];
        assert!(timeline.segments.iter().any(|name| (index..index + 7).contains(&name.to.link.index)));
        for target in [Target::Index(index), Target::Latest] {
            assert_eq!(world.store.restore(target), Ok(world.content()));
        }
        assert_eq!(*world.store.warnings.lock(), "");

        // A standby that has only the entry waits for the marker.
        let later = timeline.segments.iter().filter(|name| name.to.link.index >= index + 7);
        let paths = later.map(|name| name.path(timeline.name));
        let hidden: Vec<_> =
            paths.filter_map(|path| world.store.objects.lock().remove_entry(&path)).collect();
        second.pass(2);
        assert!(second.status().record.awaits_marker && second.revision() == revision);
        world.store.objects.lock().extend(hidden);
        second.pass(2);
        assert_eq!(second.content(), world.content());
    }
}
