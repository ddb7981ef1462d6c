//! Timelines that members with and without recipients have written.

use crate::world::World;
use archive::{ArchiveReader, Encrypting, Identities, Plaintext, Recipients};
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use vfs::mem::MemDisk;

/// A cipher that only puts the header of age in front.
#[derive(Debug)]
struct Header;

struct Body<'a>(Box<dyn Write + 'a>);

const HEADER: &[u8] = b"age-encryption.org/v1\n";

impl Write for Body<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }
    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl Encrypting for Body<'_> {
    fn finish(self: Box<Self>) -> io::Result<()> {
        Ok(())
    }
}

impl Recipients for Header {
    fn fingerprint(&self) -> u64 {
        1
    }
    fn encrypt<'a>(&self, mut output: Box<dyn Write + 'a>) -> io::Result<Box<dyn Encrypting + 'a>> {
        output.write_all(HEADER)?;
        Ok(Box::new(Body(output)))
    }
}

impl Identities for Header {
    fn decrypt<'a>(&self, mut input: Box<dyn Read + 'a>) -> io::Result<Option<Box<dyn Read + 'a>>> {
        input.read_exact(&mut [0; HEADER.len()])?;
        Ok(Some(input))
    }
}

/// Restarts the member and writes. Returns the new bases and segments, and what a verification then finds.
fn run(world: &mut World, encrypts: bool) -> (Vec<String>, Option<Plaintext>) {
    let objects = |world: &World| [world.store.names(".db"), world.store.names(".log")].concat();
    let before = objects(world);
    world.settings.recipients = encrypts.then(|| Arc::new(Header) as _);
    world.restart();
    world.write_for(12);
    world.pass(6);
    let (timelines, mut report) = (world.store.timelines(), &*world.store);
    let mut recovery =
        ArchiveReader::new(&*world.store, Arc::new(MemDisk::new()), Path::new("/s"), &mut report);
    recovery.decrypt_with(&Header);
    let found = recovery.check_timeline(&timelines[0]).unwrap();
    assert_eq!((timelines.len(), found.problems), (1, vec![]));
    (objects(world).into_iter().filter(|name| !before.contains(name)).collect(), found.plaintext)
}

#[test]
fn plaintext_is_reported_only_where_it_follows_encrypted_objects() {
    let mut world = World::new(|it| it.settings.base_interval = Duration::from_secs(8));
    assert_eq!(run(&mut world, false).1, None);
    assert_eq!(run(&mut world, true).1, None);

    assert_eq!(run(&mut world, false), (vec![], None), "a member without recipients uploads nothing");
    assert_eq!(world.status(0).problem, Some(archive::Problem::Target));

    // Releases up to 0.5.0 did not heed these notes.
    world.store.objects.lock().retain(|name, _| !name.contains("/note/key_"));
    let (written, found) = run(&mut world, false);
    let found = found.unwrap();
    let mut paths = found.paths.clone();
    paths.sort();
    assert!(written.iter().any(|name| name.ends_with(".db")), "{written:?}");
    assert_eq!((paths, found.is_at_end), (written, true));

    let later = run(&mut world, true).1.unwrap();
    assert_eq!((later.paths, later.is_at_end), (found.paths, false));
}

#[test]
fn another_cluster_without_recipients_begins_no_timeline_in_an_encrypted_archive() {
    let mut world = World::new(|it| it.settings.recipients = Some(Arc::new(Header)));
    world.write_for(12);
    let mut drill = World::new(|it| (it.store, it.config.now_ms) = (world.store.clone(), 7));
    drill.write_for(12);
    assert_eq!((world.store.timelines().len(), drill.status(0).problem), (1, Some(archive::Problem::Target)));
}
