//! The simulation repeats itself, and sees what it is there to see.

mod judge;
mod kept;
mod ramen;
mod repeats;
mod testudo;
