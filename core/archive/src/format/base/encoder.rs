//! Turns the pieces of a snapshot into the pieces of its object.

use crate::format::cipher::{Encrypting, Recipients};
use bytes::Bytes;
use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};
use std::cell::RefCell;
use std::io::{self, Write};
use std::rc::Rc;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(crate) struct Encoding {
    pub compresses: bool,
    pub recipients: Option<Arc<dyn Recipients>>,
}

/// Collects the output of the last stage.
#[derive(Clone, Default)]
struct Output(Rc<RefCell<Vec<u8>>>);

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.borrow_mut().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Encrypting for Output {
    fn finish(self: Box<Self>) -> io::Result<()> {
        Ok(())
    }
}

struct Compressing(FrameEncoder<Box<dyn Encrypting>>);

impl Write for Compressing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl Encrypting for Compressing {
    fn finish(self: Box<Self>) -> io::Result<()> {
        self.0.finish()?.finish()
    }
}

pub(super) struct Encoder {
    input: Box<dyn Encrypting>,
    output: Output,
}

impl Encoder {
    pub fn new(encoding: &Encoding) -> io::Result<Self> {
        let output = Output::default();
        let mut input: Box<dyn Encrypting> = Box::new(output.clone());
        if let Some(recipients) = &encoding.recipients {
            input = recipients.encrypt(Box::new(output.clone()))?;
        }
        if encoding.compresses {
            input = Box::new(Compressing(FrameEncoder::with_frame_info(
                FrameInfo::new().block_size(BlockSize::Max256KB).block_checksums(true),
                input,
            )));
        }
        Ok(Self { input, output })
    }

    /// LZ4 stores a block that does not shrink as it is, and age adds 16 bytes per 64 KiB to a header of at most 1 MiB.
    pub fn size_max(size: u64) -> u64 {
        size + size / 1024 + (1 << 20)
    }

    pub fn push(&mut self, piece: &[u8]) -> io::Result<Bytes> {
        self.input.write_all(piece)?;
        Ok(self.output.0.take().into())
    }

    pub fn finish(&mut self, piece: &[u8]) -> io::Result<Bytes> {
        self.input.write_all(piece)?;
        std::mem::replace(&mut self.input, Box::new(Output::default())).finish()?;
        Ok(self.output.0.take().into())
    }
}
