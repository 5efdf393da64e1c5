//! The key of a row in the journal's index.

const HEAD_BYTES: usize = 15;

/// Ordered like its bytes. Short keys, such as those of the raft log, need no allocation and are compared as numbers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct IndexKey {
    /// Big-endian: the first bytes, padded with zeros, and then their count.
    head: u128,
    rest: Box<[u8]>,
}

impl IndexKey {
    pub fn new(key: &[u8]) -> IndexKey {
        let (first, rest) = key.split_at(key.len().min(HEAD_BYTES));
        let mut head = [0_u8; HEAD_BYTES + 1];
        head[..first.len()].copy_from_slice(first);
        head[HEAD_BYTES] = first.len() as u8;
        IndexKey { head: u128::from_be_bytes(head), rest: rest.into() }
    }

    pub fn to_bytes(&self) -> Box<[u8]> {
        let head = self.head.to_be_bytes();
        [&head[..usize::from(head[HEAD_BYTES])], &self.rest[..]].concat().into_boxed_slice()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_keep_their_bytes_and_their_order() {
        let mut keys = vec![Vec::new()];
        for len in 0..HEAD_BYTES + 3 {
            for (fill, last) in [(0_u8, 0_u8), (0, 1), (0, 0xff), (0xff, 0), (0xff, 0xff)] {
                keys.push(std::iter::repeat_n(fill, len).chain([last]).collect::<Vec<u8>>());
            }
        }
        for key in &keys {
            assert_eq!(IndexKey::new(key).to_bytes().into_vec(), *key);
            for other in &keys {
                assert_eq!(IndexKey::new(key).cmp(&IndexKey::new(other)), key.cmp(other), "{key:?}, {other:?}");
            }
        }
    }
}
