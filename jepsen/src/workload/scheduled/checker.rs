//! Each scheduled record is either cancelled or delivered exactly once, and never early (G27).

use std::collections::BTreeMap;

use quorate_jepsen_core::ids::Moment;
use serde::Serialize;

use crate::finding::Finding;

/// What a client knows about one of its calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Answer {
    /// It was not made, or has had no effect.
    No,
    Unknown,
    /// It was acknowledged at this moment.
    Yes(Moment),
}

/// A record that a client has tried to schedule. Its id and its value are its index among the jobs.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Job {
    pub scheduled: Answer,
    pub cancelled: Answer,
}

impl Job {
    /// Forgets the acknowledgements from `since` on, which a promoted or restored site may lack.
    pub fn doubt_since(&mut self, since: Moment) {
        for answer in [&mut self.scheduled, &mut self.cancelled] {
            if matches!(*answer, Answer::Yes(at) if at >= since) {
                *answer = Answer::Unknown;
            }
        }
    }
}

/// A record in the target.
#[derive(Clone, Copy, Debug)]
pub struct Delivery {
    /// `None`: it is not one that a client has scheduled, unchanged.
    pub job: Option<usize>,
    pub offset: u64,
    pub timestamp_ms: u64,
}

/// Checks a target whose schedule is empty. `due_ms` has the jobs that are still in the schedule's history.
pub fn check(jobs: &[Job], deliveries: &[Delivery], due_ms: &BTreeMap<usize, u64>) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut found = |name, what| findings.push(Finding { name, what });
    let mut offsets = BTreeMap::new();
    for &Delivery { job, offset, timestamp_ms } in deliveries {
        let may_exist = |job: &usize| jobs.get(*job).is_some_and(|job| job.scheduled != Answer::No);
        let Some(job) = job.filter(may_exist) else {
            found("scheduled-phantom", format!("nobody has scheduled the record at {offset}"));
            continue;
        };
        if let Some(first) = offsets.insert(job, offset) {
            found("scheduled-twice", format!("job {job} is at the offsets {first} and {offset}"));
        }
        if let Answer::Yes(at) = jobs[job].cancelled {
            found(
                "cancelled-delivered",
                format!("job {job} was cancelled at {at}, but is at {offset}"),
            );
        }
        if let Some(due_ms) = due_ms.get(&job).filter(|due_ms| timestamp_ms < **due_ms) {
            found("scheduled-early", format!("job {job} came at {timestamp_ms}, before {due_ms}"));
        }
    }
    for (index, job) in jobs.iter().enumerate().filter(|(index, _)| !offsets.contains_key(index)) {
        if let (Answer::Yes(at), Answer::No) = (job.scheduled, job.cancelled) {
            found("scheduled-lost", format!("job {index} was scheduled at {at}, and never came"));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::{Answer::*, *};

    #[test]
    fn each_wrong_fate_of_a_job_is_found_under_its_name() {
        const DONE: Answer = Yes(Moment(1));
        let cases: [(Answer, Answer, &[u64], &[&str]); 9] = [
            (DONE, No, &[5], &[]),
            (DONE, DONE, &[], &[]),
            (DONE, Unknown, &[], &[]),
            (Unknown, No, &[], &[]),
            (DONE, No, &[], &["scheduled-lost"]),
            (Unknown, No, &[5, 6], &["scheduled-twice"]),
            (DONE, DONE, &[5], &["cancelled-delivered"]),
            (DONE, No, &[4], &["scheduled-early"]),
            (No, No, &[5], &["scheduled-phantom"]),
        ];
        for (scheduled, cancelled, times, expected) in cases {
            let deliver = |&timestamp_ms: &u64| Delivery { job: Some(0), offset: 0, timestamp_ms };
            let deliveries: Vec<_> = times.iter().map(deliver).collect();
            let findings = check(&[Job { scheduled, cancelled }], &deliveries, &[(0, 5)].into());
            assert_eq!(findings.iter().map(|it| it.name).collect::<Vec<_>>(), expected);
        }
    }
}
