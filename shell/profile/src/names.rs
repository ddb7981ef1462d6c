//! What is at an address: functions, with those that were inlined, files and lines.

use crate::callers::stated_address;
use crate::files::File;
use addr2line::Loader;
use object::ReadCache;
use std::borrow::Cow;

/// A place in the source.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Frame {
    pub function: String,
    pub file: String,
    pub line: u32,
}

/// What the files of the process say of their code.
pub(crate) struct Names<'a> {
    files: Vec<(&'a File, Option<(Loader, u64)>)>,
}

impl<'a> Names<'a> {
    pub fn new(files: &'a [File]) -> Self {
        let load = |file: &File| {
            let data = ReadCache::new(std::fs::File::open(&file.path).ok()?);
            let stated = stated_address(&object::File::parse(&data).ok()?, file.offset)?;
            // Release binaries are stripped; their symbols unpack next to them.
            let loader = Loader::new(format!("{}.debug", file.name)).or_else(|_| Loader::new(&file.path));
            Some((loader.ok()?, file.addresses.start.wrapping_sub(stated)))
        };
        Self { files: files.iter().map(|file| (file, load(file))).collect() }
    }

    /// The functions at an address, the innermost first; the address itself where nothing is known.
    pub fn at(&self, address: u64) -> Vec<Frame> {
        let unknown = || Frame { function: format!("{address:#x}"), file: String::new(), line: 0 };
        let Some((file, loader)) = self.files.iter().find(|(file, _)| file.addresses.contains(&address))
        else {
            return vec![unknown()];
        };
        let Some((loader, base)) = loader else { return vec![unknown()] };
        let stated = address.wrapping_sub(*base);
        let mut found = Vec::new();
        if let Ok(mut frames) = loader.find_frames(stated) {
            while let Ok(Some(frame)) = frames.next() {
                let Some(function) = &frame.function else { break };
                let Ok(function) = function.demangle() else { break };
                let (file, line) = frame.location.map_or(("", 0), |place| {
                    (place.file.unwrap_or_default(), place.line.unwrap_or_default())
                });
                found.push(Frame { function: function.into_owned(), file: file.to_owned(), line });
            }
        }
        // The name of a symbol tells the module too, and code without lines has but that.
        let name = loader.find_symbol(stated).map(|name| addr2line::demangle_auto(Cow::Borrowed(name), None));
        match (found.last_mut(), name) {
            (Some(outermost), Some(name)) => outermost.function = name.into_owned(),
            (Some(_), None) => {}
            (None, name) => {
                let function = name.map_or_else(|| format!("{address:#x}"), Cow::into_owned);
                found.push(Frame { function, file: file.name.clone(), line: 0 });
            }
        }
        found
    }
}
