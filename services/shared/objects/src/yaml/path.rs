//! Hashed paths of fields.

/// The path of a field, such as `spec.containers[0].image`, by the hash of its text (FNV-1a).
///
/// As text, each path would repeat the names of all its parents, so one long name above many values could exhaust the
/// memory. A hash collision only leads to a wrong position in an error message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Path(u64);

impl Path {
    /// The empty text.
    pub const ROOT: Self = Self(0xcbf2_9ce4_8422_2325);

    /// `spec` below the root, `spec.containers` below `spec`.
    pub fn field(self, name: &str) -> Self {
        if self == Self::ROOT { self.then(name) } else { self.then(".").then(name) }
    }

    /// `containers[0]`
    pub fn element(self, at: usize) -> Self {
        self.then(&format!("[{at}]"))
    }

    /// Appends to the path's text.
    pub fn then(self, text: &str) -> Self {
        Self(text.bytes().fold(self.0, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)))
    }
}
