//! Deletes the keys with a prefix from all partitions of a topic.

use bytes::Bytes;

use super::{Topic, TopicError, Topics, log_name};
use crate::{
    Consistency, Effect, Error,
    table::{DeletedRows, Table},
};

/// What [`Topics::delete_prefix`] deletes.
#[derive(Clone, Debug, Default)]
pub struct PrefixDeletion {
    /// The empty prefix matches all keys.
    pub prefix: Bytes,
    /// Only in this partition. `None`: in all.
    pub partition: Option<u32>,
    /// The incarnation that it requires. Only for a single log.
    pub incarnation: Option<u64>,
    /// The epoch of a fenced table. Only for a single log.
    pub writer_epoch: Option<u64>,
}

impl Topics {
    /// Returns the names of the logs of a topic, or of one `partition`. A plain log is its own topic.
    ///
    /// # Errors
    /// The log does not exist, or a partition is lost or can't be reached.
    pub async fn log_names(
        &self,
        name: &str,
        partition: Option<u32>,
        consistency: &Consistency,
    ) -> Result<Vec<String>, Error> {
        if let Some(index) = partition {
            return Ok(vec![log_name(name, index)]);
        }
        let any_log = consistency.clone().without_bookmark();
        let topic = Topic::of(self.client.describe_log(name, &any_log).await?.0)
            .map_err(TopicError::into_error)?;
        if topic.partitions == 1 {
            return Ok(vec![name.to_owned()]);
        }
        self.partitions(&topic)
            .await
            .into_iter()
            .map(|partition| Ok(partition.log.map_err(TopicError::into_error)?.name))
            .collect()
    }

    /// [`Table::delete_prefix`] for one partition after the other. The position and the bookmark of
    /// the result are those of the last one.
    ///
    /// # Errors
    /// Those of [`Self::log_names`] and [`Table::delete_prefix`].
    pub async fn delete_prefix(
        &self,
        name: &str,
        deletion: &PrefixDeletion,
    ) -> Result<DeletedRows, Error> {
        let logs = self.log_names(name, deletion.partition, &Consistency::linearizable()).await?;
        if logs.len() > 1 && deletion.incarnation.or(deletion.writer_epoch).is_some() {
            return Err(Error::invalid(format!(
                "each partition of {name:?} has its own incarnation and writer epoch; name the \
                 partition. Nothing was deleted"
            )));
        }
        let mut total: Option<DeletedRows> = None;
        for log in &logs {
            let earlier = total.as_ref().map_or(0, |total| total.rows);
            let table = deletion
                .incarnation
                .into_iter()
                .fold(self.partition_table(log), Table::incarnation);
            match table.delete_rows(deletion.prefix.clone(), deletion.writer_epoch).await {
                Ok(deleted) => {
                    total = Some(DeletedRows { rows: earlier + deleted.rows, ..deleted })
                }
                Err(error) if earlier == 0 => return Err(error),
                Err(error) => {
                    let message = format!(
                        "only the partitions before {log:?} are done, so repeat it: {}",
                        error.message()
                    );
                    return Err(error.with_message(message).with_effect(Effect::Unknown));
                }
            }
        }
        Ok(total.expect("a topic has at least one partition"))
    }
}
