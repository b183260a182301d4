//! Replaces the files that commands generate, so that a running node never reads half of one, or one with the wrong owner.

use std::fs::Permissions;
use std::io::{self, Write};
use std::os::unix::fs::{PermissionsExt, fchown};
use std::path::Path;

use anyhow::Context;

pub(super) const PUBLIC: u32 = 0o644;
pub(super) const SECRET: u32 = 0o600;

#[derive(Clone, Copy, Debug)]
pub(super) struct Owner {
    pub(super) user: u32,
    pub(super) group: u32,
}

/// Replaces a file atomically and durably. It gets `mode` whatever the umask is, and belongs to `owner` or else the caller.
pub(super) fn write_file(
    path: &Path,
    contents: impl AsRef<[u8]>,
    mode: u32,
    owner: Option<Owner>,
) -> anyhow::Result<()> {
    let write = || -> io::Result<()> {
        let path = std::path::absolute(path)?;
        let dir = path.parent().unwrap_or(&path);
        let mut file = tempfile::NamedTempFile::new_in(dir)?;
        file.write_all(contents.as_ref())?;
        if let Some(Owner { user, group }) = owner {
            fchown(file.as_file(), Some(user), Some(group))?;
        }
        file.as_file().set_permissions(Permissions::from_mode(mode))?;
        file.as_file().sync_all()?;
        file.persist(&path)?;
        storage::sync_dir(dir)
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}
