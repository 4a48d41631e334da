//! Label selectors: `a=b`, `a!=b`, `a in (x,y)`, `a notin (x)`, `a`, `!a`, `a>5`, separated by
//! commas.

use serde_json::Value;

use super::{Error, lookup::Lookup};
use crate::kubernetes::kube::Fields;

/// Selects objects by their labels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LabelSelector {
    requirements: Vec<(String, Requirement)>,
}

/// A requirement for a label.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Requirement {
    Exists,
    Absent,
    In(Vec<String>),
    /// Also matches if the label is absent.
    NotIn(Vec<String>),
    Above(i64),
    Below(i64),
}

impl LabelSelector {
    /// Parses a selector. An empty one selects everything.
    ///
    /// # Errors
    /// If the text is not a valid selector.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let mut parser = Parser { selector: text, rest: text.trim_start() };
        let mut requirements = Vec::new();
        while !parser.rest.is_empty() {
            if !requirements.is_empty() && !parser.consume(",") {
                return Err(parser.expected("`,`"));
            }
            requirements.push(parser.requirement()?);
        }
        Ok(Self { requirements })
    }

    /// Adds the fields that [`LabelSelector::matches`] looks at.
    pub(crate) fn add_needs(&self, fields: &mut Fields) {
        if !self.requirements.is_empty() {
            fields.include("metadata.labels");
        }
    }

    /// Returns whether the labels of an object match.
    pub fn matches(&self, object: &Value) -> bool {
        let labels = object.at("metadata.labels");
        self.requirements.iter().all(|(name, requirement)| {
            let label = labels.get(name).and_then(Value::as_str);
            let is_among =
                |values: &[String]| values.iter().any(|value| Some(value.as_str()) == label);
            let number = || label.and_then(|label| label.parse::<i64>().ok());
            match requirement {
                Requirement::Exists => label.is_some(),
                Requirement::Absent => label.is_none(),
                Requirement::In(values) => is_among(values),
                Requirement::NotIn(values) => !is_among(values),
                Requirement::Above(bound) => number().is_some_and(|number| number > *bound),
                Requirement::Below(bound) => number().is_some_and(|number| number < *bound),
            }
        })
    }
}

/// Parses a label selector from left to right.
struct Parser<'a> {
    selector: &'a str,
    /// The part of the selector that is not parsed yet.
    rest: &'a str,
}

impl<'a> Parser<'a> {
    /// Skips `token` and the spaces after it. Returns whether it was there.
    fn consume(&mut self, token: &str) -> bool {
        let rest = self.rest.strip_prefix(token);
        self.rest = rest.map_or(self.rest, str::trim_start);
        rest.is_some()
    }

    /// Reads a word, which may be empty.
    fn word(&mut self) -> &'a str {
        let ends = |c: char| c.is_ascii_whitespace() || "=!(),><".contains(c);
        let (word, rest) = self.rest.split_at(self.rest.find(ends).unwrap_or(self.rest.len()));
        self.rest = rest.trim_start();
        word
    }

    /// Returns the error that says what was `expected` at the current position.
    fn expected(&self, expected: &'static str) -> Error {
        let (selector, rest) = (self.selector.to_owned(), self.rest.to_owned());
        Error::LabelSelector { selector, rest, expected }
    }

    /// Parses the name of a label and the requirement for it.
    fn requirement(&mut self) -> Result<(String, Requirement), Error> {
        let is_absent = self.consume("!");
        let name = self.word();
        if name.is_empty() {
            return Err(self.expected("a label"));
        }

        let is_alone = self.rest.is_empty() || self.rest.starts_with(',');
        let requirement = match () {
            () if is_absent => Requirement::Absent,
            () if is_alone => Requirement::Exists,
            () if self.consume("==") || self.consume("=") => {
                Requirement::In(vec![self.word().to_owned()])
            }
            () if self.consume("!=") => Requirement::NotIn(vec![self.word().to_owned()]),
            () if self.consume(">") => Requirement::Above(self.number()?),
            () if self.consume("<") => Requirement::Below(self.number()?),
            () => {
                let before = self.rest;
                match self.word() {
                    "in" => Requirement::In(self.values()?),
                    "notin" => Requirement::NotIn(self.values()?),
                    _ => {
                        self.rest = before;
                        return Err(self.expected("`=`, `!=`, `>`, `<`, `in` or `notin`"));
                    }
                }
            }
        };
        Ok((name.to_owned(), requirement))
    }

    /// Parses an integer. The error points at the beginning of the word.
    fn number(&mut self) -> Result<i64, Error> {
        let before = self.rest;
        self.word().parse().map_err(|_| {
            self.rest = before;
            self.expected("a whole number")
        })
    }

    /// Parses values in parentheses. An empty text between commas is an empty value.
    fn values(&mut self) -> Result<Vec<String>, Error> {
        if !self.consume("(") {
            return Err(self.expected("`(`"));
        }
        let mut values = vec![self.word().to_owned()];
        while self.consume(",") {
            values.push(self.word().to_owned());
        }
        if self.consume(")") { Ok(values) } else { Err(self.expected("`)`")) }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn selects(selector: &str) -> bool {
        let object = json!({"metadata": {"labels": {"app": "web", "tier": "", "size": "7"}}});
        LabelSelector::parse(selector).unwrap().matches(&object)
    }

    #[test]
    fn every_form_of_a_selector_is_understood() {
        for selector in [
            "",
            "app",
            "app=web",
            "app==web",
            " app = web , size>6",
            "app!=db",
            "other!=x",
            "!other",
            "app in (db, web)",
            "app notin (db)",
            "other notin (x)",
            "tier=",
            "tier in ()",
            "tier in (,x)",
            "size<8,size>6",
            "app,tier,!x",
        ] {
            assert!(selects(selector), "{selector}");
        }
        for selector in [
            "other",
            "!app",
            "app=db",
            "app!=web",
            "app in (db)",
            "other in (x)",
            "app>1",
            "size>7",
            "other<1",
        ] {
            assert!(!selects(selector), "{selector}");
        }
    }

    #[test]
    fn what_is_no_selector_is_refused() {
        for selector in [
            "=a", "a=b=c", "a b", "a in b", "a in (b", "a>x", "a,,b", "a,", "!", "!a=b", "(a)",
            "a=(b)",
        ] {
            assert!(LabelSelector::parse(selector).is_err(), "{selector}");
        }
    }
}
