//! LZ4 blocks, without the search for matches where it would save little, as in encrypted or compressed values.

use lz4_flex::block::{compress, compress_into, get_maximum_output_size};

/// LZ4's window, so that a sample sees the repetitions that the whole would.
const SAMPLE_BYTES: usize = 64 << 10;
const SAMPLE_EVERY_BYTES: usize = 1 << 20;
/// Shorter input is compressed without a sample.
const SAMPLED_BYTES_MIN: usize = 4 * SAMPLE_BYTES;

/// Appends `input` to `output` as one block.
pub(crate) fn append_block(input: &[u8], output: &mut Vec<u8>) {
    if input.len() >= SAMPLED_BYTES_MIN && !is_compressible(input) {
        return append_literals(input, output);
    }
    let start = output.len();
    output.resize(start + get_maximum_output_size(input.len()), 0);
    let len = compress_into(input, &mut output[start..]).expect("the output has the maximum size");
    output.truncate(start + len);
}

/// Whether evenly spaced samples shrink by a tenth.
fn is_compressible(input: &[u8]) -> bool {
    let samples = input.chunks(SAMPLE_EVERY_BYTES).map(|chunk| &chunk[..chunk.len().min(SAMPLE_BYTES)]);
    let (before, after) = samples
        .fold((0, 0), |(before, after), sample| (before + sample.len(), after + compress(sample).len()));
    after <= before - before / 10
}

/// One sequence without a match. Its token counts the first 15 literals, and each following byte up to 255 more.
fn append_literals(input: &[u8], output: &mut Vec<u8>) {
    let rest = input.len() - 15;
    output.reserve(2 + rest / 255 + input.len());
    output.push(0xf0);
    output.resize(output.len() + rest / 255, 255);
    output.push((rest % 255) as u8);
    output.extend_from_slice(input);
}

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::prng::Prng;

    /// Records of 256 bytes, of which `zeros` are zero and the others random.
    fn records(len: usize, zeros: usize) -> Vec<u8> {
        let mut random = Prng::new(1);
        (0..len).map(|at| if at % 256 < zeros { 0 } else { random.next_u64() as u8 }).collect()
    }

    fn block_len(input: &[u8]) -> usize {
        let mut output = vec![7];
        append_block(input, &mut output);
        assert_eq!(output[0], 7);
        assert!(lz4_flex::block::decompress(&output[1..], input.len()).unwrap() == input);
        output.len() - 1
    }

    #[test]
    fn long_input_that_hardly_shrinks_is_stored_as_it_is() {
        let input = records(SAMPLED_BYTES_MIN + 255, 20);
        assert!(compress(&input).len() < input.len());
        for len in SAMPLED_BYTES_MIN..=input.len() {
            assert!(block_len(&input[..len]) > len);
        }
    }

    #[test]
    fn short_or_partly_compressible_input_is_compressed() {
        let late = [records(2 * SAMPLE_EVERY_BYTES, 0), vec![0; SAMPLE_EVERY_BYTES]].concat();
        for input in [Vec::new(), records(SAMPLED_BYTES_MIN - 1, 20), records(SAMPLED_BYTES_MIN, 64), late] {
            assert_eq!(block_len(&input), compress(&input).len());
        }
    }
}
