//! The expressions of one admission policy: they see what others have worked out, as `variables`.

use std::collections::BTreeMap;
use std::sync::Arc;

use kube_cel::cel::Value as Cel;

use super::authorizer::Ask;
use super::condition;
use super::failure::Failure;
use super::operators::Variables;
use super::types::{Object, Type};

const VARIABLES: &str = "variables";

/// What expressions may refer to, while a policy is checked.
pub(crate) struct Declarations {
    others: Vec<(&'static str, Type)>,
    variables: BTreeMap<String, Type>,
}

impl Declarations {
    /// `parameters`: whether the policy has any.
    pub fn new(parameters: bool) -> Self {
        let mut others = condition::variables().to_vec();
        others.push(("namespaceObject", Type::Dyn));
        if parameters {
            others.push(("params", Type::Dyn));
        }
        Self {
            others,
            variables: BTreeMap::new(),
        }
    }

    fn check(&self, source: &str) -> Result<Type, String> {
        let object = Object::new("kubernetes.variables", self.variables.clone());
        let mut all = self.others.clone();
        all.push((VARIABLES, Type::Object(Arc::new(object))));
        condition::checked(source, &all)
    }

    /// Adds a variable; the answer is what is wrong with it.
    pub fn define(&mut self, name: &str, source: &str) -> Option<String> {
        let checked = self.check(source);
        let (is, problem) = match checked {
            Ok(is) => (is, None),
            Err(why) => (Type::Dyn, Some(why)),
        };
        self.variables.insert(name.to_owned(), is);
        problem
    }

    /// What is wrong with an expression that is true or false.
    pub fn truth_problem(&self, source: &str) -> Option<String> {
        self.problem(source, &Type::Bool, "must evaluate to bool")
    }

    /// What is wrong with one that is a text.
    pub fn text_problem(&self, source: &str) -> Option<String> {
        self.problem(source, &Type::Text(0), "must evaluate to string")
    }

    fn problem(&self, source: &str, wanted: &Type, otherwise: &str) -> Option<String> {
        match self.check(source) {
            Ok(is) => (!is.fits(wanted)).then(|| otherwise.to_owned()),
            Err(why) => Some(why),
        }
    }
}

/// The values that the expressions of a policy see for one request.
pub(crate) struct Bindings<'a> {
    others: Vec<(&'static str, Cel)>,
    variables: Arc<Variables>,
    ask: Ask<'a>,
}

impl<'a> Bindings<'a> {
    /// Works the variables out, in their order: name and expression.
    pub fn new(others: Vec<(&'static str, Cel)>, variables: &[(&str, &str)], ask: Ask<'a>) -> Self {
        let mut seen = Self {
            others,
            variables: Arc::default(),
            ask,
        };
        let mut known = BTreeMap::new();
        for (name, source) in variables {
            let value = seen.value(source).map_err(|why| {
                let why = condition::words(why);
                Failure::Broken(format!(
                    "composited variable {name:?} fails to evaluate: {why}"
                ))
            });
            known.insert((*name).to_owned(), value);
            seen.variables = Arc::new(Variables(known.clone()));
        }
        seen
    }

    fn value(&self, source: &str) -> Result<Cel, Failure> {
        let mut all = self.others.clone();
        all.push((VARIABLES, Cel::Opaque(self.variables.clone())));
        condition::value(source, &all, self.ask)
    }

    /// Whether an expression is true.
    ///
    /// # Errors
    /// Why it has no value.
    pub fn holds(&self, source: &str) -> Result<bool, String> {
        condition::truth(self.value(source))
    }

    /// The text that an expression makes, if it does.
    pub fn text(&self, source: &str) -> Option<String> {
        match self.value(source) {
            Ok(Cel::String(text)) => Some(text.to_string()),
            _ => None,
        }
    }
}
