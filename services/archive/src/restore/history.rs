//! A log's records in other chains and under its ancestors' incarnations.

use std::collections::{HashMap, HashSet};

use futures::StreamExt;
use quorate_archive::{Chain, Error, Span};
use quorate_kit::exit::Failure;

use super::{
    archived::{Archived, Round, round_of},
    names,
    parts::{self, Kind, Part},
    plan::Log,
    point::explained,
};
use crate::store_args::failure;

impl Archived {
    /// Loads the end of a chain into `points`. `None` if the chain has no readable round.
    pub async fn load_end(&mut self, chain: &Chain) -> Result<Option<Round>, Failure> {
        let last = (chain.number, chain.last_round);
        if self.points.contains_key(&last) {
            return Ok(Some(last));
        }
        let point = match self.archive.salvage(chain.number, chain.last_round).await {
            Ok(salvaged) => {
                self.lost_elsewhere.extend(salvaged.lost);
                salvaged.point
            }
            Err(Error::Damaged(_) | Error::NoSuchRound { .. }) => return Ok(None),
            Err(error) => return Err(failure(error)),
        };
        let round = round_of(&point);
        self.points.entry(round).or_insert(point);
        Ok(Some(round))
    }

    /// For each log, its records that a chain has up to this round.
    pub async fn records_in(&self, round: Round, logs: &[Log]) -> Result<Vec<Vec<Span>>, Failure> {
        let mut incarnations = HashSet::new();
        for log in logs {
            incarnations.insert(log.info.incarnation);
            incarnations.extend(log.info.lineage.iter().map(|ancestor| ancestor.incarnation));
        }
        let endings = self.archive.endings(&self.points[&round], &incarnations).await;
        let endings = explained(&self.archive, endings).await?;
        let mut by_creation: HashMap<u64, Vec<_>> = HashMap::new();
        for point in &endings {
            for other in point.logs() {
                by_creation.entry(other.info.created_ms).or_default().push((point, other));
            }
        }
        let mut found = Vec::new();
        for log in logs {
            let mut spans = Vec::new();
            for (point, other) in by_creation.get(&log.info.created_ms).into_iter().flatten() {
                // The writer of a copy states its lineage, and must not get another's records so.
                if other.info.name == log.info.name || other.owner == log.owner {
                    spans.extend(point.records_of(&log.info, &other.info.name));
                }
            }
            found.push(spans);
        }
        Ok(found)
    }

    /// Notes the highest fork number under each log's old and new name, at the end of the archive.
    pub async fn add_later_forks(&mut self, logs: &mut [Log]) -> Result<(), Failure> {
        for chain in self.chains.clone() {
            if chain.number < self.round.0 {
                continue;
            }
            let Some(end) = self.load_end(&chain).await? else { continue };
            for log in logs.iter_mut() {
                let later = [&log.name, &log.info.name].map(|name| self.points[&end].log(name));
                let numbers = later.into_iter().flatten().map(|later| later.info.fork_number());
                log.highest_fork = numbers.fold(log.highest_fork, u32::max);
            }
        }
        Ok(())
    }

    /// Moves the start of each log back as far as this chain, and then older ones, have every record.
    pub async fn add_history(
        &mut self,
        logs: &mut [Log],
        notes: &mut Vec<String>,
    ) -> Result<(), Failure> {
        self.add_older(self.round, logs).await?;
        for chain in self.chains.clone().iter().rev() {
            let is_older = chain.number < self.round.0 && chain.last_round > 0;
            if !is_older || logs.iter().all(|log| log.offsets.start == 0) {
                continue;
            }
            match self.load_end(chain).await? {
                Some(end) => self.add_older(end, logs).await?,
                None => notes.push(format!(
                    "chain {} has no readable round, and supplies no records",
                    chain.number
                )),
            }
        }
        for lost in self.lost_elsewhere.iter().filter(|lost| lost.chain < self.round.0) {
            notes
                .push(format!("the round {} is lost, so the history may begin later", lost.object));
        }
        self.add_sizes(logs).await?;
        let revived = logs.iter().filter(|log| log.offsets.start < log.trimmed_on_request);
        let revived: Vec<&String> = revived.map(|log| &log.name).collect();
        if !revived.is_empty() {
            let names = names::some_of(&revived);
            notes
                .push(format!("this brings back records that were trimmed on request, in {names}"));
        }
        Ok(())
    }

    /// Adds the records that a chain has right before each log's start.
    async fn add_older(&self, round: Round, logs: &mut [Log]) -> Result<(), Failure> {
        let found = self.records_in(round, logs).await?;
        for (log, spans) in logs.iter_mut().zip(found) {
            while let Some(last) = log.offsets.start.checked_sub(1)
                && let Some(span) = spans.iter().find(|span| span.offsets().contains(&last))
            {
                let span = span.within(&(0..log.offsets.start));
                log.offsets.start = span.from_offset;
                log.parts.insert(0, Part::new(Kind::Records, round, span));
            }
            parts::join(&mut log.parts);
            log.gaps.retain(|gap| gap.start < log.offsets.start);
        }
        Ok(())
    }

    /// Counts the records that the originals had trimmed.
    async fn add_sizes(&self, logs: &mut [Log]) -> Result<(), Failure> {
        for pass in parts::passes(logs, |_| true) {
            let Some(round) = pass.round else { continue };
            let mut periods = self.archive.blocks(&self.points[&round], pass.spans());
            while let Some(blocks) = periods.next().await {
                for located in explained(&self.archive, blocks).await? {
                    let member = &pass.members[&*located.log];
                    let log = &mut logs[member.log];
                    let block = located.block;
                    let trimmed = block.first_offset..block.next_offset.min(log.info.start_offset);
                    let inside = member.span.within(&trimmed);
                    let records = block.next_offset.saturating_sub(block.first_offset).max(1);
                    log.bytes += u64::from(block.raw_bytes)
                        * (inside.to_offset - inside.from_offset)
                        / records;
                }
            }
        }
        Ok(())
    }
}
