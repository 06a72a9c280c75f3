//! The metrics that only the Kafka gateway has.

quorate_kit::metrics! {
    REQUESTS: Counter "quorate_kafka_requests_total" ["api"]
        "Requests from clients that have logged in; api is Kafka's name, such as Produce";
    ERRORS: Counter "quorate_kafka_errors_total" ["api" "error"]
        "Answers with an error, for the request or for any of its parts, by their first error, such as NotCoordinator";
    DURATION: Histogram "quorate_kafka_request_duration_seconds" ["api"]
        "Time from the arrival of a request until its answer is sent. It includes the time for which Fetch waits for records, and JoinGroup for other members";
    RECEIVED: Counter "quorate_kafka_received_bytes_total" ["api"]
        "Size of the requests";
    SENT: Counter "quorate_kafka_sent_bytes_total" ["api"]
        "Size of the answers";
    FAILED_LOGINS: Counter "quorate_kafka_failed_logins_total" ["reason"]
        "Connections that failed to log in; reason is refused (wrong credentials), missing (no credentials), mechanism (neither PLAIN nor OAUTHBEARER), tls (the handshake failed) or unchecked (the cluster did not answer)";
    LAG_RECORDS: Gauge "quorate_kafka_consumer_lag_records" ["consumer_group" "topic"]
        "Records after the group's committed offsets, summed over the topic's partitions. A partition without an offset counts in full. Only one gateway reports it";
    LAG_AGE: Gauge "quorate_kafka_consumer_lag_seconds" ["consumer_group" "topic"]
        "Age of the oldest record after the group's committed offsets, in the partitions that have one. Only one gateway reports it";
    LAG_INCOMPLETE: Gauge "quorate_kafka_consumer_lag_incomplete" ["reason"]
        "1 while some lag is left out or old, else 0; reason is unavailable (partitions can't be read), permission (the gateway may not view all logs) or limit (too many series, cursors or logs)";
    LAG_ROUND: Gauge "quorate_kafka_consumer_lag_round_seconds" []
        "How long it took to measure the lag of all groups";
}
