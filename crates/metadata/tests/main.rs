//! The integration tests. They are modules of one binary, because each further binary adds to the build time.

mod entries;
mod image;
