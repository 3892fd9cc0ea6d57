//! The scenario tests of labs with several engines.

mod combined;
