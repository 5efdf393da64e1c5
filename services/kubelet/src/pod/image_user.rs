//! The `USER` of an image, read as the runtime reads it. Pure.

/// The highest id of a user or group.
pub const ID_MAX: i64 = 2_147_483_647;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Account<'a> {
    /// Also for "00", "+0" and "-0". Beyond 32 bits it may wrap around to root.
    Id(i64),
    /// Only the image's `/etc/passwd` knows who it is.
    Name(&'a str),
}

impl std::fmt::Display for Account<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Id(id) => write!(f, "{id}"),
            Self::Name(name) => f.write_str(name),
        }
    }
}

/// "user" or "user:group".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImageUser<'a> {
    pub account: Account<'a>,
    pub group: Option<&'a str>,
}

impl<'a> ImageUser<'a> {
    /// An image without a user runs as root.
    pub fn parse(text: &'a str) -> Self {
        let (user, group) = text.split_once(':').unwrap_or((text, ""));
        let account =
            if user.is_empty() { Account::Id(0) } else { user.parse().map_or(Account::Name(user), Account::Id) };
        Self { account, group: Some(group).filter(|group| !group.is_empty()) }
    }

    pub fn is_root(&self) -> bool {
        matches!(self.account, Account::Id(0) | Account::Name("root"))
    }
}

impl std::fmt::Display for ImageUser<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.account)?;
        self.group.map_or(Ok(()), |group| write!(f, ":{group}"))
    }
}
