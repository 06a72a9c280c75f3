//! A million operations are checked in seconds, and the time is printed. This is not a benchmark, but a
//! quadratic check would take hours here.
use crate::common;

use std::time::Instant;

use quorate_jepsen_core::check::{Verdict, check};

const OPERATIONS: usize = 1_000_000;

/// Allows for a busy machine; an idle one needs a fraction of it.
const ENOUGH_S: f64 = 30.0;

mod long_running {
    use super::*;

    #[test]
    fn a_million_operations_take_seconds() {
        let mut history = common::good(5, OPERATIONS);
        let start = Instant::now();
        let report = check(&history);
        let took = start.elapsed().as_secs_f64();
        assert_eq!(report.verdict(), Verdict::Valid, "{report}");
        println!("{OPERATIONS} operations: {took:.2} s ({report})");
        assert!(took < ENOUGH_S, "{took:.1} s");

        // The worst case takes little longer: everything is wrong, and everything is reported.
        for replica in &mut history.replicas {
            let half = replica.batches.len() / 2;
            replica.batches.rotate_left(half);
        }
        let start = Instant::now();
        let report = check(&history);
        let took = start.elapsed().as_secs_f64();
        assert_eq!(report.verdict(), Verdict::Invalid);
        println!("and wrong everywhere: {took:.2} s, {} anomalies", report.anomalies.len());
        assert!(took < ENOUGH_S, "{took:.1} s");
    }
}
