//! Drives the transitions with random answers, requests, deadlines, deaths and deploys.
//!
//! The model's services remember keys, but an undo leaves no mark: if it overtakes a call, the
//! effect stays. They finish unanswered calls and accepted jobs at any later time.

use std::{collections::BTreeSet, time::Duration};

use ringfence_client::KeyValue;
use serde_json::Value;

use super::{Action, Answer, Ask, Event, Facts, Record, RunState, Stuck};
use crate::{
    saga::{
        definition::Saga,
        input::{self, Data},
        settings::Settings,
        step::StepError,
    },
    task::hash,
};

const DEADLINE_MS: u64 = 4000;
const HOUR_MS: u64 = 3_600_000;
const APPROVAL: usize = 1;
const CHARGE: usize = 2;
const SHIP: usize = 3;

/// A step, as its service knows it.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Book {
    Empty,
    Working,
    Done,
    Refused,
    Reversed,
}

struct Model<'a> {
    settings: &'a Settings,
    seed: u64,
    draws: u64,
    now_ms: u64,
    run: Record,
    books: [Book; 4],
    /// The time that each step's calls and pauses have taken.
    service_ms: [u64; 4],
    skipped: [bool; 4],
    /// The steps whose reversal an operator has taken the responsibility for.
    waived: [bool; 4],
    /// Requests on their way, each with the record that the operator saw.
    requests: Vec<(Action, Record)>,
    was_cancelled: bool,
}

impl Model<'_> {
    fn draw(&mut self, end: u64) -> u64 {
        self.draws += 1;
        hash(self.seed, self.draws) % end
    }

    #[track_caller]
    fn require(&self, holds: bool, rule: &str) {
        assert!(holds, "seed {}: {rule}: {:?} {:#?}", self.seed, self.books, self.run);
    }

    fn apply(&mut self, event: Event<'_>) {
        let (before, is_request) = (self.run.clone(), matches!(event, Event::Request(_)));
        let has_worker = !is_request || self.draw(2) == 0;
        let facts = Facts { now_ms: self.now_ms, seed: self.seed, settings: has_worker.then_some(self.settings) };
        self.run = before.clone().after(event, facts);
        if before.refused.is_none() && self.run.refused.as_ref().is_some_and(|it| it.why.contains("deadline")) {
            self.require(self.service_ms[before.at] + 100 >= DEADLINE_MS, "a deadline counts only the service's time");
        }
        self.require(!self.was_cancelled || self.run.state != RunState::Running, "a cancellation stays");
    }

    /// Makes the announced call arrive at its service.
    fn serve(&mut self, is_calm: bool) -> Result<Option<Data>, StepError> {
        let (step, at) = (self.run.attempt("order", "1", 1), self.run.at);
        let luck = if is_calm { 9 } else { self.draw(10) };
        if luck == 0 {
            return Err(StepError::without_effect("can't connect"));
        }
        if step.is_undo() {
            let is_settled = self.books[at] != Book::Working || step.cancels_job();
            self.require(self.waived[at] || is_settled, "an undo never overtakes its call");
            let has_result = at != CHARGE || self.run.data.get().contains("charge");
            self.require(self.skipped[at] || has_result, "an undo gets its step's result");
            self.books[at] = Book::Reversed;
            return if luck < 3 { Err(StepError::unanswered("silence")) } else { Ok(None) };
        }
        self.require(self.books[at] != Book::Reversed, "no call follows its undo");
        self.books[at] = match (self.books[at], luck) {
            (Book::Empty | Book::Working, 1..=4) => Book::Working,
            (Book::Empty | Book::Working, 5) => Book::Refused,
            (Book::Empty | Book::Working, _) => Book::Done,
            (book, _) => book,
        };
        match (self.books[at], luck) {
            (_, 1) => Err(StepError::unanswered("silence")),
            (Book::Working, _) => Err(StepError::pending("job")),
            (Book::Refused, _) => Err(StepError::refused("no")),
            (_, 6) if at != SHIP => Err(StepError::retry("500 after the commit")),
            _ => Ok(input::parse(b"17").ok()),
        }
    }

    fn pass(&mut self, ms: u64) {
        self.now_ms += ms;
        self.service_ms[self.run.at] += ms;
    }

    fn sit_out_pause(&mut self) {
        let stored = self.run.wait.and_then(|wait| wait.until_ms).map(|ms| ms.saturating_sub(self.now_ms));
        let own = self.run.pause.take().map(|pause| pause.as_millis() as u64);
        self.pass(stored.or(own).unwrap_or(0));
    }

    fn work(&mut self, is_calm: bool) {
        if self.run.is_parked() {
            return self.apply(Event::Request(&Ask::to(Action::Retry)));
        }
        if self.run.at == APPROVAL && self.run.wait.is_some() {
            return self.apply(Event::Signal(Ok(Data::default())));
        }
        self.sit_out_pause();
        self.apply(Event::Due);
        if !self.run.calling {
            return;
        }
        let (result, took_ms) = (self.serve(is_calm), self.draw(2500));
        let took = Duration::from_millis(took_ms);
        self.pass(took_ms);
        if self.run.overdue_after(self.settings).is_some_and(|left| left <= took) {
            self.apply(Event::Overdue);
        }
        while !is_calm && self.run.calling && self.draw(3) == 0 {
            self.disturb();
        }
        if self.run.calling {
            self.apply(Event::Answered(Answer::Returned(result), took));
        }
    }

    fn disturb(&mut self) {
        match self.draw(12) {
            0 => self.replace_worker(Event::Inherited { was_clean: false }),
            1 => self.replace_worker(Event::Adopted),
            2 if self.run.calling => self.apply(Event::Answered(Answer::Dropped, Duration::ZERO)),
            3 if self.run.calling => self.apply(Event::Lent(7)),
            2 | 3 => self.replace_worker(Event::Inherited { was_clean: true }),
            4 => self.books = self.books.map(|book| if book == Book::Working { Book::Done } else { book }),
            5..=7 => {
                let action = [Action::Retry, Action::Skip, Action::Undo][self.draw(3) as usize];
                self.requests.push((action, self.run.clone()));
            }
            _ => self.deliver(),
        }
    }

    /// The next worker comes an hour later, and knows only the stored record.
    fn replace_worker(&mut self, event: Event<'_>) {
        self.sit_out_pause();
        self.now_ms += HOUR_MS;
        let mut stored = KeyValue::default();
        stored.value = self.run.encode().into();
        self.run = Record::decode(&stored).unwrap();
        self.apply(event);
    }

    fn deliver(&mut self) {
        let Some((action, seen)) = self.requests.pop() else { return };
        let (before, is_bound) = (self.run.clone(), action != Action::Undo || self.draw(2) == 0);
        self.apply(Event::Request(&if is_bound { Ask::to(action).only_at(&seen) } else { Ask::to(action) }));
        if is_bound && (seen.at, seen.state, seen.awaits) != (before.at, before.state, before.awaits) {
            return self.require(self.run.encode() == before.encode(), "a late request changes nothing");
        }
        self.skipped[before.at] |= action == Action::Skip;
        let is_final = before.state == RunState::Undoing || before.stuck == Some(Stuck::Crashes);
        self.waived[before.at] |= action == Action::Skip && is_final;
        self.was_cancelled |= action == Action::Undo;
    }

    fn check_books(&self) {
        self.require(self.run.state.has_ended(), "every run ends");
        let exempt = if self.run.state == RunState::Done { self.skipped } else { self.waived };
        for at in [0, CHARGE, SHIP].into_iter().filter(|at| !exempt[*at]) {
            self.require(self.books[at] != Book::Working, "an ended run has no unknown outcome");
            self.require((self.books[at] == Book::Done) == (self.run.state == RunState::Done), "the books balance");
        }
    }
}

#[test]
fn the_books_balance_after_any_sequence_of_events() {
    let saga = Saga::<(), Value>::with_results("order", 1)
        .deadline(Duration::from_millis(DEADLINE_MS))
        .step("reserve", async |_, _, data| Ok(data), async |_, _, _| Ok(()))
        .wait_for_signal("approval", None)
        .step("charge", async |_, _, data| Ok(data), async |_, _, _| Ok(()))
        .undo_needs_result()
        .last("ship", async |_, _, data| Ok(data));
    let mut events = BTreeSet::new();
    for seed in 0..2000 {
        let (run, service_ms, skipped, waived, requests) = Default::default();
        let (settings, books) = (&saga.settings, [Book::Empty; 4]);
        let mut model = Model {
            settings,
            seed,
            draws: 0,
            now_ms: HOUR_MS,
            run,
            books,
            service_ms,
            skipped,
            waived,
            requests,
            was_cancelled: false,
        };
        model.apply(Event::Input(Ok(Data::default())));
        for turn in 0..100 {
            match (model.run.state.has_ended(), turn >= 80) {
                (true, _) => break,
                (_, false) if model.draw(2) == 0 => model.disturb(),
                (_, is_calm) => model.work(is_calm),
            }
        }
        model.check_books();
        events.extend(model.run.history.into_iter().map(|entry| entry.event));
    }
    for event in ["cancelled", "late", "pending", "refused", "retried", "skipped", "takeover", "timeout"] {
        assert!(events.contains(event), "no run had the event {event}");
    }
}
