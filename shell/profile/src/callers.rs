//! Who called: from registers and a copy of the stack to a list of addresses.

use crate::files::File;
use framehop::{CacheNative, ExplicitModuleSectionInfo, Module, UnwindRegsNative, UnwinderNative};
use object::elf::PF_X;
use object::{Object as _, ObjectSection as _, ObjectSegment as _, ReadCache, SegmentFlags};
use os::Sample;

/// More callers than this are left out.
const CALLERS_MAX: usize = 128;

/// Finds callers in the files that it was made for.
pub(crate) struct Callers {
    unwinder: UnwinderNative<Vec<u8>>,
    cache: CacheNative,
}

impl Callers {
    pub fn new(files: &[File]) -> Self {
        let mut unwinder = UnwinderNative::new();
        for module in files.iter().filter_map(module) {
            unwinder.add_module(module);
        }
        Self { unwinder, cache: CacheNative::new() }
    }

    /// The addresses that a thread is at, the innermost first. Of callers it is one inside of the instruction that
    /// called, as the one behind it may belong to another line.
    pub fn of(&mut self, sample: &Sample<'_>) -> Vec<u64> {
        let mut read = |address: u64| {
            let start =
                address.checked_sub(sample.stack_pointer).and_then(|start| usize::try_from(start).ok());
            let bytes = start.and_then(|start| sample.stack.get(start..)?.first_chunk()).ok_or(())?;
            Ok(u64::from_le_bytes(*bytes))
        };
        let registers = registers(sample);
        let mut frames = self.unwinder.iter_frames(sample.instruction, registers, &mut self.cache, &mut read);
        let mut addresses = Vec::new();
        while let Ok(Some(frame)) = frames.next()
            && addresses.len() < CALLERS_MAX
        {
            addresses.push(frame.address_for_lookup());
        }
        addresses
    }
}

#[cfg(target_arch = "x86_64")]
fn registers(sample: &Sample<'_>) -> UnwindRegsNative {
    UnwindRegsNative::new(sample.instruction, sample.stack_pointer, sample.frame_pointer)
}

#[cfg(target_arch = "aarch64")]
fn registers(sample: &Sample<'_>) -> UnwindRegsNative {
    UnwindRegsNative::new(sample.link, sample.stack_pointer, sample.frame_pointer)
}

/// The tables of a file by which callers are found; `None` if it cannot be read.
fn module(file: &File) -> Option<Module<Vec<u8>>> {
    let data = ReadCache::new(std::fs::File::open(&file.path).ok()?);
    let object = object::File::parse(&data).ok()?;
    let base = file.addresses.start.wrapping_sub(stated_address(&object, file.offset)?);
    let range = |name| object.section_by_name(name).map(|one| one.address()..one.address() + one.size());
    let bytes = |name| object.section_by_name(name).and_then(|one| Some(one.data().ok()?.to_vec()));
    let sections = ExplicitModuleSectionInfo {
        text_svma: range(".text"),
        got_svma: range(".got"),
        eh_frame_svma: range(".eh_frame"),
        eh_frame: bytes(".eh_frame"),
        eh_frame_hdr_svma: range(".eh_frame_hdr"),
        eh_frame_hdr: bytes(".eh_frame_hdr"),
        ..ExplicitModuleSectionInfo::default()
    };
    Some(Module::new(file.name.clone(), file.addresses.clone(), base, sections))
}

/// The address that a file gives to the code that lies at `offset` in it.
pub(crate) fn stated_address<'a>(object: &impl object::Object<'a>, offset: u64) -> Option<u64> {
    object.segments().find_map(|segment| {
        let SegmentFlags::Elf { p_flags, .. } = segment.flags() else { return None };
        let (start, len) = segment.file_range();
        // A mapping begins with a page, which may be before the segment.
        let is_here = offset < start + len && start < offset + PAGE_BYTES;
        (p_flags.contains(PF_X) && is_here).then(|| (segment.address() + offset).wrapping_sub(start))
    })
}

const PAGE_BYTES: u64 = 4096;
