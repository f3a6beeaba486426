//! A problem of the cluster, with its kind and severity.

use schemars::JsonSchema;
use serde::Serialize;

/// A problem in its short form. Scripts may match on the text of `what`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub struct Trouble {
    pub severity: Severity,
    pub what: String,
    /// The action to take.
    pub advice: String,
    #[serde(skip)]
    pub kind: Kind,
    #[serde(skip)]
    pub node: Option<u64>,
    /// When the problem began, if the member reports that.
    #[serde(skip)]
    pub since_wall_ms: Option<u64>,
}

impl Trouble {
    pub fn new(node: Option<u64>, kind: Kind, severity: Severity, what: String, advice: &str) -> Self {
        Self { severity, what, advice: advice.to_owned(), kind, node, since_wall_ms: None }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Clients are waiting or failing now.
    Critical,
    /// Clients are fine now, but another failure would affect them.
    Warning,
    /// For information only.
    Notice,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "FindingKind")]
pub enum Kind {
    MajorityLost,
    Removed,
    NoLeader,
    Alarm,
    MemberDown,
    MemberStopped,
    CutOff,
    Link,
    Recovering,
    Learner,
    Disk,
    Certificate,
    Behind,
    Memory,
    Upgrade,
    Queue,
    Saga,
}
