//! What a proposal is made from.

use jiff::Timestamp;

use super::answers::Answers;
use crate::board::rows::Subject;
use crate::board::{Board, HubObjects};

/// The hub as one user sees it.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    pub objects: &'a HubObjects,
    pub board: &'a Board,
    pub answers: &'a Answers,
    pub now: Timestamp,
}

impl<'a> Context<'a> {
    /// The row of the group, VM, instance or application with this id.
    pub fn subject(&self, id: &str) -> Option<&'a Subject> {
        let board = self.board;
        (board.groups.iter().map(|row| &row.subject))
            .chain(board.instances.iter().map(|row| &row.subject))
            .chain(board.applications.iter().map(|row| &row.subject))
            .chain(board.vms.iter().map(|row| &row.subject))
            .find(|subject| subject.id == id)
    }

    /// How messages name the object of an id, such as `di/shop`. It has its namespace if a workload elsewhere has its name.
    pub fn reference(&self, id: &str) -> String {
        let (plural, path) = id.split_once('/').unwrap_or_default();
        let (namespace, name) = path.split_once('/').unwrap_or(("", path));
        let kind = crate::board::kind::Kind::parse(plural).map_or(plural, |kind| kind.short());
        let board = self.board;
        let mut ids = (board.groups.iter().map(|row| &row.subject.id))
            .chain(board.instances.iter().map(|row| &row.subject.id))
            .chain(board.applications.iter().map(|row| &row.subject.id))
            .chain(board.plans.iter().map(|row| &row.id));
        let is_namesake = |other: &String| {
            let path = other
                .strip_prefix(plural)
                .and_then(|rest| rest.strip_prefix('/'));
            path.and_then(|path| path.split_once('/'))
                .is_some_and(|other| other.1 == name && other.0 != namespace)
        };
        if ids.any(is_namesake) {
            return format!("{kind}/{path}");
        }
        format!("{kind}/{name}")
    }
}
