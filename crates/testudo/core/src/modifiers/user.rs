//! The user's modifier rules: which apply, whether they are allowed, and their order.

use farshore_testudo_api::restore_policy::{
    ApplyTo, BulkAction, JsonPatch, ModifierMode, ModifierRule, OnConflict, ResourceModifierRule,
    RestorePolicy,
};

use super::system::patch;
use super::{Direction, Refusal, refuse, reject};

const MAX_RULES: usize = 1000;
const OPERATIONS: [&str; 6] = ["add", "remove", "replace", "test", "move", "copy"];
/// What no rule may change. Only a pod has `/spec/initContainers`, and Velero's `restore-wait` is among them.
const RESERVED: [&str; 6] = [
    "/status",
    "/metadata/finalizers",
    "/metadata/ownerReferences",
    "/metadata/name",
    "/metadata/namespace",
    "/spec/initContainers",
];

struct Candidate<'a> {
    field: String,
    rule: &'a ModifierRule,
    patches: Vec<JsonPatch>,
}

impl Candidate<'_> {
    fn priority(&self) -> i32 {
        self.rule.priority.unwrap_or(0)
    }

    fn yields(&self) -> bool {
        self.rule.on_conflict == Some(OnConflict::Skip)
    }

    fn contradicts(&self, other: &Self) -> bool {
        // Appending to a list contradicts nothing, nor does a test.
        let sets = |p: &&JsonPatch| p.operation != "test" && !p.path.ends_with("/-");
        self.priority() == other.priority()
            && self.rule.conditions == other.rule.conditions
            && self.patches.iter().filter(sets).any(|own| {
                other
                    .patches
                    .iter()
                    .filter(sets)
                    .any(|p| p.path == own.path && p.value != own.value)
            })
    }
}

pub(super) fn rules(
    policy: &RestorePolicy,
    restore: ApplyTo,
    direction: Direction,
    namespaces: &[String],
) -> Result<Vec<ResourceModifierRule>, Refusal> {
    let (all, list) = written(policy)?;
    let mut candidates = Vec::new();
    for (index, rule) in all
        .iter()
        .enumerate()
        .filter(|(_, r)| r.enabled != Some(false))
    {
        let field = format!("{list}[{index}]");
        // Also a rule for the other direction: its mistake must not wait for the disaster.
        check_conditions(rule, &field, namespaces)?;
        let patches = patches(rule, &field, direction)?;
        if direction.suits(rule.direction_policy)
            && (rule.apply_to.is_empty() || rule.apply_to.contains(&restore))
        {
            candidates.push(Candidate {
                field,
                rule,
                patches,
            });
        }
    }
    candidates.sort_by_key(|c| (c.priority(), c.yields(), &c.rule.id));
    let mut kept: Vec<Candidate> = Vec::new();
    for candidate in candidates {
        match kept.iter().find(|other| candidate.contradicts(other)) {
            None => kept.push(candidate),
            Some(_) if candidate.yields() => {}
            Some(other) => {
                return refuse(
                    "ModifierRuleConflict",
                    format!(
                        "{} and {} set the same field to different values; give one a higher priority, or onConflict: Skip",
                        other.field, candidate.field
                    ),
                );
            }
        }
    }
    Ok(kept
        .into_iter()
        .map(|c| ResourceModifierRule {
            conditions: c.rule.conditions.clone(),
            patches: c.patches,
        })
        .collect())
}

/// The rules in force, and the path of their field.
fn written(policy: &RestorePolicy) -> Result<(&[ModifierRule], &'static str), Refusal> {
    let (all, list) = if !policy.modifier_rule_snapshot.is_empty() {
        (
            &policy.modifier_rule_snapshot,
            "restorePolicy.modifierRuleSnapshot",
        )
    } else if policy
        .bulk_modifier_actions
        .iter()
        .any(|a| a.enabled != Some(false) && a.action != BulkAction::RewriteImage)
    {
        let why = "restorePolicy.bulkModifierActions other than rewriteImage are not expanded by this operator; write them as modifierRules, or supply modifierRuleSnapshot";
        return reject(why.into());
    } else {
        (&policy.modifier_rules, "restorePolicy.modifierRules")
    };
    if !all.is_empty() && policy.use_unified_direction_resolver != Some(true) {
        return refuse(
            "ModifierFeatureDisabled",
            format!("{list} requires restorePolicy.useUnifiedDirectionResolver: true"),
        );
    }
    if all.len() > MAX_RULES {
        return reject(format!(
            "{list} has {} rules; use at most {MAX_RULES}",
            all.len()
        ));
    }
    Ok((all, list))
}

/// Velero compares `groupResource` as a glob with the full name. It knows no kinds or short names there.
fn can_match(group_resource: &str) -> bool {
    const CORE: [&str; 12] = [
        "configmaps",
        "endpoints",
        "limitranges",
        "persistentvolumeclaims",
        "persistentvolumes",
        "pods",
        "podtemplates",
        "replicationcontrollers",
        "resourcequotas",
        "secrets",
        "serviceaccounts",
        "services",
    ];
    !group_resource.contains(|c: char| c.is_uppercase() || c == '/')
        && (group_resource.contains(['.', '*', '?', '[', '{']) || CORE.contains(&group_resource))
}

fn check_conditions(
    rule: &ModifierRule,
    field: &str,
    namespaces: &[String],
) -> Result<(), Refusal> {
    let conditions = &rule.conditions;
    let problem = if conditions.group_resource.is_empty() {
        "groupResource is empty; name a resource, such as deployments.apps".into()
    } else if !can_match(&conditions.group_resource) {
        format!(
            "groupResource {} would never match; write the lower-case plural and its group, such as services or deployments.apps (Velero modifies no namespaces)",
            conditions.group_resource
        )
    } else if conditions
        .resource_name_regex
        .as_ref()
        .is_some_and(|r| regex::Regex::new(r).is_err())
    {
        "resourceNameRegex is not a valid regular expression".into()
    } else if !conditions.namespaces.is_empty()
        && !conditions.namespaces.iter().any(|n| namespaces.contains(n))
    {
        format!(
            "namespaces would never match, since Velero compares them before any namespaceMapping; name one of {}",
            namespaces.join(", ")
        )
    } else {
        return Ok(());
    };
    reject(format!("{field}.conditions.{problem}"))
}

fn patches(
    rule: &ModifierRule,
    field: &str,
    direction: Direction,
) -> Result<Vec<JsonPatch>, Refusal> {
    let mut patches = match (rule.mode, &rule.velero_rule, &rule.pair) {
        (ModifierMode::VeleroNative, Some(native), None)
            if !native.patches.is_empty()
                && native.merge_patches.is_empty()
                && native.strategic_patches.is_empty() =>
        {
            native.patches.clone()
        }
        (ModifierMode::VeleroNative, ..) => {
            return reject(format!(
                "{field}: mode veleroNative needs veleroRule.patches, and allows no pair, mergePatches or strategicPatches"
            ));
        }
        (ModifierMode::Reversible, None, Some(pair)) if !pair.path.ends_with("/-") => {
            let (back, forth) = (
                fill(&pair.source_value, field, direction)?,
                fill(&pair.target_value, field, direction)?,
            );
            // `add` at an index would insert another element with each change of direction.
            let is_element = pair
                .path
                .rsplit('/')
                .next()
                .is_some_and(|last| last.parse::<usize>().is_ok());
            vec![patch(
                if is_element { "replace" } else { "add" },
                &pair.path,
                if direction.forward { &forth } else { &back },
            )]
        }
        (ModifierMode::Reversible, ..) => {
            return refuse(
                "ModifierRuleNotReversible",
                format!(
                    "{field}: mode reversible needs a pair whose path does not end in /-, and allows no veleroRule"
                ),
            );
        }
    };
    for patch in &mut patches {
        patch.operation = patch.operation.to_lowercase();
        if let Some(problem) = problem_of(patch) {
            return reject(format!("{field}: {problem}"));
        }
    }
    Ok(patches)
}

fn problem_of(patch: &JsonPatch) -> Option<String> {
    let operation = patch.operation.as_str();
    if !OPERATIONS.contains(&operation) {
        return Some(format!(
            "operation {operation:?} is unknown; use one of {}",
            OPERATIONS.join(", ")
        ));
    }
    let from =
        matches!(operation, "move" | "copy").then(|| patch.from.as_deref().unwrap_or_default());
    if let Some(path) = from
        .into_iter()
        .chain([patch.path.as_str()])
        .find(|p| !p.starts_with('/') || p.contains(['"', '\\']))
    {
        return Some(format!(
            "{path:?} is not a JSON pointer that Velero accepts; use a path such as /spec/replicas"
        ));
    }
    let within = |path: &str, parent: &str| {
        path.strip_prefix(parent)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    let changed = [
        (operation != "test").then_some(patch.path.as_str()),
        from.filter(|_| operation == "move"),
    ];
    let reserved = RESERVED.iter().find(|r| {
        changed
            .iter()
            .flatten()
            .any(|path| within(path, r) || within(r, path))
    })?;
    Some(format!(
        "the patch would change {reserved}, which is reserved; remove it or narrow its path"
    ))
}

/// Fills in the placeholders of a pair's value.
fn fill(value: &str, field: &str, direction: Direction) -> Result<String, Refusal> {
    let mut parts = value.split("{{");
    let mut filled = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (name, rest) = part.split_once("}}").unwrap_or_default();
        filled += match name.trim() {
            ".SourceCluster" => direction.source,
            ".TargetCluster" => direction.target,
            ".Flow" if direction.forward => "forward",
            ".Flow" => "reverse",
            _ => {
                return reject(format!(
                    "{field}.pair has an unknown placeholder; use .SourceCluster, .TargetCluster or .Flow"
                ));
            }
        };
        filled += rest;
    }
    Ok(filled)
}
