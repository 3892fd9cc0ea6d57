//! The actions that each row of the board offers now. An offer only chooses a request; its proposal judges it.

mod obstacles;
mod plans;
mod returns;
mod workloads;

use std::collections::BTreeMap;

pub use obstacles::Obstacles;
pub use returns::{Return, ReturnStep};

use crate::action::Action;
use crate::board::kind::Kind;
use crate::board::{Board, HubObjects};
use crate::lost_site::advise;
use crate::response_types;

response_types! {
    /// What can be done to the rows of a board.
    #[derive(Default)]
    pub struct Offers {
        pub offers: Vec<RowOffers>,
        pub returns: Vec<Return>,
        pub obstacles: Vec<Obstacles>,
    }

    /// The actions of one row.
    pub struct RowOffers {
        /// Of a group, VM, instance, application or plan; for a global group, `globalgroups/<name>`.
        pub id: String,
        /// The first is what a user most likely wants.
        pub offers: Vec<Offer>,
    }

    /// An action with the label of its button.
    pub struct Offer {
        pub label: String,
        pub action: Action,
        /// The permission that it needs in `namespace`.
        pub right: Right,
        pub namespace: String,
        /// Why it cannot work now. What only might not work is left to its preview.
        pub unavailable: Option<String>,
    }

    /// A permission, by its name in `Rights`.
    #[derive(Copy)]
    pub enum Right { FailOver, Group, Resolve, Operate, Place, StartRun }
}

impl Offer {
    /// `id` is that of the object that the action changes.
    fn new(label: &str, id: &str, action: Action) -> Self {
        let (kind, namespace, _) = Kind::split_id(id).unwrap_or((Kind::ProtectionGroup, "", ""));
        let right = match (&action, kind) {
            (Action::Resolve { .. }, _) => Right::Resolve,
            (Action::CreateGroup { .. }, _) => Right::Group,
            (_, Kind::RecoveryPlan) => Right::StartRun,
            (_, Kind::Drpc) => Right::Place,
            (_, Kind::DisasterInstance) => Right::Operate,
            _ => Right::FailOver,
        };
        Self {
            label: label.into(),
            action,
            right,
            namespace: namespace.into(),
            unavailable: None,
        }
    }

    fn fail_over(label: &str, id: &str, to: Option<&str>, unplanned: bool) -> Self {
        let action = Action::Failover {
            id: id.into(),
            to: to.map(Into::into),
            unplanned,
            force: false,
            vms: Vec::new(),
            failback: false,
            ignore_plans: false,
        };
        Self::new(label, id, action)
    }

    fn fail_back(id: &str) -> Self {
        Self::new("Fail back", id, Action::Failback { id: id.into() })
    }

    fn unless(mut self, obstacle: Option<String>) -> Self {
        self.unavailable = self.unavailable.or(obstacle);
        self
    }
}

impl Offers {
    pub fn new(objects: &HubObjects, board: &Board) -> Self {
        let mut all = workloads::offers(objects, board);
        all.extend(
            board
                .plans
                .iter()
                .map(|plan| (plan.id.clone(), plans::offers(board, plan))),
        );
        let (mut actions, mut obstacles) = (Vec::new(), Vec::new());
        for outage in &board.outages {
            let mut advice = advise(objects, board, outage, &|_| true);
            actions.append(&mut advice.actions);
            obstacles.extend(Obstacles::new(outage, advice));
        }
        for (id, mut first) in remedies(actions) {
            let Some(own) = all.get_mut(&id) else {
                continue;
            };
            let is_failover = |offer: &Offer| {
                matches!(
                    offer.action,
                    Action::Failover { .. } | Action::Failback { .. }
                )
            };
            if first.iter().any(is_failover) {
                own.retain(|offer| !is_failover(offer));
            }
            first.append(own);
            *own = first;
        }
        all.retain(|_, offers| !offers.is_empty());
        Self {
            returns: returns::all(objects, board, &all),
            obstacles,
            offers: all
                .into_iter()
                .map(|(id, offers)| RowOffers { id, offers })
                .collect(),
        }
    }
}

/// What `kubectl dr status` advises for the lost sites, by the id that each action names.
fn remedies(actions: Vec<Action>) -> BTreeMap<String, Vec<Offer>> {
    let mut all = BTreeMap::<String, Vec<Offer>>::new();
    for action in actions {
        let (label, id) = match &action {
            Action::Restore { id, .. } => ("Restore", id.clone()),
            Action::Failover {
                id, force: true, ..
            } => ("Force a failover", id.clone()),
            Action::Failover { id, .. } => ("Fail over", id.clone()),
            _ => continue,
        };
        let offer = Offer::new(label, &id, action);
        all.entry(id).or_default().push(offer);
    }
    all
}
