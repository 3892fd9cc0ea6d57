//! One reading of the hub, and the questions that the verbs ask of it. Nothing here does I/O.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::spelling;
use farshore_ramen_api::DRPlacementControl;
use farshore_workloads::board::operations::Sort;
use farshore_workloads::board::rows::Component;
use farshore_workloads::board::{Board, Verdict, Work};
use jiff::Timestamp;
use kube::Resource;

use super::name::Name;
use super::object::{self, Kind, Object};
use crate::exit::Exit;
use crate::resources::Resources;

pub struct Inventory {
    pub resources: Resources,
    pub board: Board,
    objects: Vec<Object>,
    /// Positions in `objects`, by id.
    index: BTreeMap<String, usize>,
    /// The ids that the flags leave out. They can still be members and causes.
    hidden: BTreeSet<String>,
}

impl Inventory {
    /// `now` tells which operators are down.
    pub fn of(resources: Resources, now: Timestamp) -> Self {
        let board = Board::of(&resources, now);
        let objects = object::all(&board, &resources);
        let ids = || objects.iter().map(|object| object.id.clone());
        let is_hidden = |id: &String| resources.selected.as_ref().is_some_and(|s| !s.contains(id));
        Self {
            index: ids().zip(0..).collect(),
            hidden: ids().filter(is_hidden).collect(),
            resources,
            board,
            objects,
        }
    }

    pub fn narrow(&mut self, keep: impl Fn(&Object) -> bool) {
        let others = self.objects.iter().filter(|object| !keep(object));
        self.hidden.extend(others.map(|object| object.id.clone()));
    }

    /// Every object, whatever the flags say.
    pub fn all(&self) -> &[Object] {
        &self.objects
    }

    /// The objects that the flags select.
    pub fn selected(&self) -> impl Iterator<Item = &Object> {
        let all = self.objects.iter();
        all.filter(|object| !self.hidden.contains(&object.id))
    }

    /// The selected workloads. A VM counts if it is selected without its group.
    pub fn workloads(&self) -> impl Iterator<Item = &Object> {
        self.selected().filter(|object| {
            let is_alone = |group: &String| self.hidden.contains(group);
            object.is_workload()
                || (object.vm.is_some() && object.parent.as_ref().is_some_and(is_alone))
        })
    }

    pub fn by_id(&self, id: &str) -> Option<&Object> {
        self.index.get(id).map(|at| &self.objects[*at])
    }

    /// How commands name the object of an id, also one that does not exist.
    pub fn reference(&self, id: &str) -> String {
        let (plural, path) = id.split_once('/').unwrap_or_default();
        let Some(kind) = Kind::parse(plural).map(Kind::short) else {
            return id.into();
        };
        let name = path.rsplit('/').next().unwrap_or(path);
        let is_namesake = |it: &Object| it.kind.short() == kind && it.name == name;
        match self.by_id(id) {
            Some(object) => object.reference.clone(),
            None if self.objects.iter().any(is_namesake) => format!("{kind}/{path}"),
            None => format!("{kind}/{name}"),
        }
    }

    /// A VM's group, or what an operation acts on.
    pub fn parent(&self, of: &Object) -> Option<&Object> {
        self.by_id(of.parent.as_ref()?)
    }

    pub fn members<'a>(&'a self, of: &'a Object) -> impl Iterator<Item = &'a Object> {
        of.members.iter().filter_map(|id| self.by_id(id))
    }

    /// An object with its members, and theirs.
    pub fn family<'a>(&'a self, of: &'a Object) -> Vec<&'a Object> {
        let below = self.members(of).flat_map(|member| self.family(member));
        std::iter::once(of).chain(below).collect()
    }

    /// The operations on an object, the newest first.
    pub fn operations<'a>(&'a self, of: &'a Object) -> impl Iterator<Item = &'a Object> {
        let all = self.objects.iter();
        all.filter(|object| object.kind.is_operation() && object.parent.as_ref() == Some(&of.id))
    }

    /// The progress of an object, of its members, and of the operations that run on it.
    pub fn work<'a>(&'a self, of: &'a Object) -> impl Iterator<Item = Work> {
        let running = self.operations(of).filter(|it| !it.ended);
        let all = self.family(of).into_iter().chain(running);
        all.filter_map(|it| self.resources.work(&it.id))
    }

    /// The custom resource behind an object, if that is of this kind.
    pub fn resource<K>(&self, of: &Object) -> anyhow::Result<&K>
    where
        K: Resource<DynamicType = ()> + 'static,
    {
        let found = self.resources.find(&of.namespace, &of.name);
        let found = found.filter(|_| K::plural(&()) == of.kind.plural());
        found.ok_or_else(|| anyhow::anyhow!("{} is no {}", of.reference, K::kind(&())))
    }

    /// The operators that write an object's status.
    pub fn operators<'a>(&'a self, of: &'a Object) -> impl Iterator<Item = &'a Component> {
        self.board.operators(of.kind.engine(), &of.namespace)
    }

    /// The clusters that some engine cannot reach. The engines notice at different times, so one is enough.
    pub fn lost_sites(&self) -> BTreeMap<&str, &Verdict> {
        let all = self.board.outages.iter();
        all.map(|outage| (&*outage.id, &outage.verdict)).collect()
    }

    /// The cluster to which a failover is taking the object, or `Some(None)` if the operator has not said yet.
    pub fn failover_target(&self, object: &Object) -> Option<Option<&str>> {
        if let Ok(DRPlacementControl { spec, .. }) = self.resource(object) {
            let is_away = object.active_cluster.as_deref() != Some(spec.target());
            return (spec.action.is_some() && is_away).then_some(Some(spec.target()));
        }
        let mut unfinished = self.board.operations.iter().filter(|row| !row.ended);
        let found = unfinished.find(|row| row.sort == Sort::Failover && row.subject == object.id);
        found.map(|row| row.target_cluster.as_deref())
    }

    /// Fails if no engine has such a cluster. It may be one of an engine that could not be read.
    pub fn check_cluster(&self, name: &str) -> anyhow::Result<()> {
        let sites = self.board.pairs.iter().flat_map(|pair| &pair.sites);
        let mut known = BTreeSet::from_iter(sites.map(|site| site.name.as_str()));
        let roles = self
            .all()
            .iter()
            .flat_map(|it| [&it.active_cluster, &it.standby_cluster]);
        known.extend(roles.filter_map(Option::as_deref));
        anyhow::ensure!(
            known.contains(name) || known.is_empty() || !self.resources.unread.is_empty(),
            "there is no cluster {name} {}",
            spelling::choices(name, known)
        );
        Ok(())
    }

    /// The one object that a name means. Nothing is guessed between two.
    pub fn find(&self, name: &Name) -> anyhow::Result<&Object> {
        self.find_among(name, |_| true)
    }

    /// As [`Self::find`]. What the verb `takes` counts before an operation, and before its own group or member.
    pub fn find_among(&self, name: &Name, takes: impl Fn(Kind) -> bool) -> anyhow::Result<&Object> {
        let mut found = Vec::from_iter(self.selected().filter(|object| name.matches(object)));
        let taken = Vec::from_iter(found.iter().copied().filter(|object| takes(object.kind)));
        let is_in = |member: &Object, group: &Object| member.parent.as_ref() == Some(&group.id);
        found.retain(|other| {
            let yields =
                |one: &&Object| other.kind.is_operation() || is_in(one, other) || is_in(other, one);
            takes(other.kind) || !taken.iter().any(yields)
        });
        // A group of one VM often has its name, and then stands for it.
        let ids = BTreeSet::from_iter(found.iter().map(|object| object.id.as_str()));
        found.retain(|object| !object.parent.as_deref().is_some_and(|id| ids.contains(id)));

        let may_have = |plural: &str| {
            Kind::parse(plural).is_some_and(|kind| name.kind.map_or(takes(kind), |k| k == kind))
        };
        let unread = Vec::from_iter(self.resources.unread.iter().filter(|u| may_have(&u.kind)));
        let broken = unread.iter().find(|unread| !unread.forbidden);
        match (found.as_slice(), broken.or(unread.first())) {
            ([one], _) if broken.is_none() || name.kind.is_some() => Ok(one),
            ([one], Some(unread)) => Err(Exit::Usage.because(format!(
                "{name} may be ambiguous: {} cannot be listed ({}). If you mean {}, write that",
                unread.kind, unread.cause, one.reference
            ))),
            ([], Some(unread)) => Err(unread.exit().because(format!(
                "{name} was not found, but {} cannot be listed: {}. Select its namespace with -n",
                unread.kind, unread.cause
            ))),
            ([], None) => {
                let others = self.selected().filter(|object| match name.kind {
                    Some(kind) => kind == object.kind,
                    None => takes(object.kind) && !object.kind.is_operation(),
                });
                let choices = spelling::choices(&name.name, others.map(|object| &object.reference));
                anyhow::bail!("{name} was not found {choices}")
            }
            (several, _) => {
                let names = Vec::from_iter(several.iter().map(|one| one.reference.as_str()));
                let names = names.join(", ");
                Err(Exit::Usage.because(format!("{name} is ambiguous; choose one of {names}")))
            }
        }
    }

    /// The objects of several names, each once.
    pub fn find_all(
        &self,
        names: &[Name],
        takes: impl Fn(Kind) -> bool,
    ) -> anyhow::Result<Vec<&Object>> {
        let mut all: Vec<&Object> = Vec::new();
        for name in names {
            let found = self.find_among(name, &takes)?;
            if all.iter().all(|other| other.id != found.id) {
                all.push(found);
            }
        }
        Ok(all)
    }

    /// Fails if a kind could not be read. The user's permissions are a cause only if nothing was found.
    pub fn ensure_complete(&self) -> anyhow::Result<()> {
        let mut unread = self.resources.unread.iter();
        let missing = match unread.clone().find(|unread| !unread.forbidden) {
            None if self.objects.is_empty() => unread.next(),
            broken => broken,
        };
        missing.map_or(Ok(()), |unread| Err(unread.error()))
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::*;
    use super::*;
    use crate::resources::Unread;

    fn found(inventory: &Inventory, name: &str) -> Result<String, Exit> {
        let found = inventory.find(&name.parse().unwrap());
        found.map(|o| o.reference.clone()).map_err(|e| Exit::of(&e))
    }

    #[test]
    fn a_name_alone_is_enough_unless_two_objects_have_it() {
        let mut other = instance("web");
        other["metadata"]["namespace"] = "team".into();
        let all = inventory(&[
            config(),
            instance("shop"),
            instance("web"),
            other,
            drpc("shop"),
            drpc("pay"),
        ]);
        assert_eq!(found(&all, "pay"), Ok("drpc/pay".into()));
        assert_eq!(found(&all, "shop"), Err(Exit::Usage));
        assert_eq!(found(&all, "di/shop"), Ok("di/shop".into()));
        assert_eq!(found(&all, "di/web"), Err(Exit::Usage));
        assert_eq!(found(&all, "team/web"), Ok("di/team/web".into()));
        assert_eq!(found(&all, "pg/shop"), Err(Exit::Error));
    }

    #[test]
    fn a_verb_guesses_only_between_a_group_and_its_own_vm() {
        let all = [group("vm-0", 2), vec![config(), instance("vm-1")]].concat();
        let all = inventory(&all);
        let found = |name: &str, takes: Kind| {
            let found = all.find_among(&name.parse().unwrap(), |kind| kind == takes);
            found.map(|o| o.kind).map_err(|e| Exit::of(&e))
        };
        for kind in [Kind::ProtectionGroup, Kind::ProtectionRequest] {
            assert_eq!(found("vm-0", kind), Ok(kind));
        }
        assert_eq!(found("vm-1", Kind::DisasterInstance), Err(Exit::Usage));
    }

    #[test]
    fn a_user_who_may_list_nothing_is_not_told_that_nothing_exists() {
        let exit = |manifests: &[serde_json::Value]| {
            let mut all = inventory(manifests);
            all.resources.unread.push(Unread {
                kind: "protectiongroups".into(),
                cause: "you lack the permission".into(),
                forbidden: true,
            });
            assert_eq!(crate::resources::by_cause(&all.resources.unread).count(), 1);
            all.ensure_complete().map_err(|error| Exit::of(&error))
        };
        assert_eq!(exit(&[]), Err(Exit::Refused));
        assert_eq!(exit(&[config(), instance("shop")]), Ok(()));
    }

    #[test]
    fn a_kind_that_cannot_be_listed_may_have_the_name_too() {
        let mut all = inventory(&[config(), instance("shop")]);
        all.resources.unread.push(Unread {
            kind: "protectiongroups".into(),
            cause: "storage is starting".into(),
            forbidden: false,
        });
        assert_eq!(found(&all, "shop"), Err(Exit::Usage));
        assert_eq!(found(&all, "di/shop"), Ok("di/shop".into()));

        all.resources.unread[0].forbidden = true;
        assert_eq!(found(&all, "shop"), Ok("di/shop".into()));
        assert_eq!(found(&all, "pg/shop"), Err(Exit::Refused));
    }
}
