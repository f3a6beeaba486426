//! Works out for which times a record is complete. Every claim's end creates a revision, so two
//! stretches of the log with no revision between them leave no gap.

use ringfence_proto::{peer::Stretch, v1::Period};

/// Beyond this number of gaps, the record counts as beginning later.
const STRETCHES_MAX: usize = 100;

/// The stretches that were seen, in order. No two touch.
#[derive(Default)]
pub struct Coverage(Vec<Stretch>);

impl Coverage {
    pub fn add(&mut self, stretches: Vec<Stretch>) {
        self.0.extend(stretches);
        self.0.sort_by_key(|stretch| stretch.after_revision);
        self.0.dedup_by(|later, earlier| {
            let touch = later.after_revision <= earlier.last_revision;
            if touch {
                earlier.last_revision = earlier.last_revision.max(later.last_revision);
                earlier.from_wall_ms = earlier.from_wall_ms.min(later.from_wall_ms);
                earlier.to_wall_ms = earlier.to_wall_ms.max(later.to_wall_ms);
            }
            touch
        });
        self.0.drain(..self.0.len().saturating_sub(STRETCHES_MAX));
    }

    /// Returns the parts that come after another stretch.
    pub fn after(&self, forgotten: &Stretch) -> Vec<Stretch> {
        let rest = |stretch: &Stretch| Stretch {
            after_revision: stretch.after_revision.max(forgotten.last_revision),
            from_wall_ms: stretch.from_wall_ms.max(forgotten.to_wall_ms),
            ..*stretch
        };
        self.0.iter().filter(|stretch| stretch.last_revision >= forgotten.last_revision).map(rest).collect()
    }

    pub fn since_wall_ms(&self) -> Option<u64> {
        self.0.first().map(|stretch| stretch.from_wall_ms)
    }

    pub fn gaps(&self) -> impl Iterator<Item = Period> {
        let gap = |pair: &[Stretch]| Period {
            from_wall_ms: pair[0].to_wall_ms.max(pair[0].from_wall_ms).min(pair[1].from_wall_ms),
            to_wall_ms: pair[1].from_wall_ms,
        };
        self.0.windows(2).map(gap)
    }
}
