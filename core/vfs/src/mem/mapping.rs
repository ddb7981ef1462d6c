//! Pages that a view returns without a copy.

use super::content::{Content, SharedPage, place};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

const PAGES_MAX: usize = 2048;

/// A reader may hold a page as long as the view, so every version that was returned is kept.
pub(super) struct Mapping {
    pages: Box<[OnceLock<SharedPage>]>,
    /// Positions in `pages`, by the address of the page.
    positions: Mutex<BTreeMap<usize, usize>>,
}

impl Mapping {
    pub(super) fn new() -> Self {
        Self { pages: vec![OnceLock::new(); PAGES_MAX].into(), positions: Mutex::new(BTreeMap::new()) }
    }

    /// `None` if the bytes span pages or lie in a hole, or if the mapping is full.
    pub(super) fn bytes(&self, content: &Content, offset: u64, len: usize) -> Option<&[u8]> {
        let (number, start) = place(offset);
        let page = content.page(number).filter(|page| start + len <= page.len())?;
        let (address, mut positions) = (Arc::as_ptr(page).addr(), self.positions.lock());
        let position = positions.get(&address).copied().unwrap_or(positions.len());
        let kept = self.pages.get(position)?.get_or_init(|| {
            positions.insert(address, position);
            page.clone()
        });
        Some(&kept[start..start + len])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mapping_shows_each_write_until_it_is_full() {
        let (mapping, mut content) = (Mapping::new(), Content::default());
        for version in 0..=PAGES_MAX {
            let bytes = version.to_le_bytes();
            content.write(5000, &bytes);
            for _ in 0..2 {
                assert_eq!(
                    mapping.bytes(&content, 5000, bytes.len()),
                    (version < PAGES_MAX).then_some(&bytes[..])
                );
            }
        }
    }
}
