//! Removes the first SETTINGS ACK from a server's bytes: it acknowledges a frame that the HTTP/2 library did not send.

/// The length of a frame header. Source: RFC 9113, section 4.1.
const HEADER_BYTES: usize = 9;
pub(crate) const SETTINGS: u8 = 4;
const FLAG_ACK: u8 = 1;

/// Follows the frames up to that ACK, however they are cut.
#[derive(Default)]
pub(crate) struct FirstAck {
    header: Vec<u8>,
    payload_left: u32,
    is_removed: bool,
}

impl FirstAck {
    pub(crate) fn is_removed(&self) -> bool {
        self.is_removed
    }

    /// Appends `input` without the ACK to `output`. An incomplete frame header is held back.
    pub(crate) fn filter(&mut self, input: &[u8], output: &mut Vec<u8>) {
        for &byte in input {
            if self.is_removed || self.payload_left > 0 {
                self.payload_left = self.payload_left.saturating_sub(1);
                output.push(byte);
                continue;
            }
            self.header.push(byte);
            match self.header.first_chunk::<HEADER_BYTES>() {
                Some(&[0, 0, 0, SETTINGS, flags, ..]) if flags & FLAG_ACK != 0 => self.is_removed = true,
                Some(&[high, middle, low, ..]) => {
                    self.payload_left = u32::from_be_bytes([0, high, middle, low]);
                    output.append(&mut self.header);
                }
                None => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_ack_is_removed_however_the_bytes_are_cut() {
        let ack = [0, 0, 0, SETTINGS, FLAG_ACK, 0, 0, 0, 0];
        let (settings, with_payload) = ([0, 0, 0, SETTINGS, 0, 0, 0, 0, 0], [0, 0, 9, 99, 1, 0, 0, 0, 0]);
        let input = [settings, with_payload, ack, settings, ack, settings, ack].concat();
        for step in 1..=input.len() {
            let (mut first, mut output) = (FirstAck::default(), Vec::new());
            input.chunks(step).for_each(|piece| first.filter(piece, &mut output));
            assert_eq!(output, [settings, with_payload, ack, settings, settings, ack].concat());
        }
    }
}
