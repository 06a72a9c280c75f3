//! Packs the batches and rows of a round into blocks and data objects, and uploads those as they
//! fill up.

use std::{collections::VecDeque, mem};

use futures::future::RemoteHandle;
use prost::Message;
use quorate_proto::{
    copy::v1::HistoryPoint,
    v1::{Row, StoredBatch},
};

use crate::{
    Error, Result, Store,
    codec::{self, MAX_DATA_BYTES},
    format::{Batches, Block, Upload, UploadedBlock, UploadedRows},
    layout, task, uploads,
};

pub(crate) const BLOCK_BYTES: usize = 1 << 20;
/// With the object that is being filled, this bounds the memory at 64 MiB.
const PARALLEL_UPLOADS: usize = 3;

/// The log that blocks belong to.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    pub(crate) name: &'a str,
    pub(crate) incarnation: u64,
    pub(crate) start_offset: u64,
    pub(crate) rows: RowsOrigin,
}

/// What a later attempt needs to know about a table's next rows. The fields are those of [`UploadedRows`].
#[derive(Clone, Copy, Default)]
pub(crate) struct RowsOrigin {
    pub(crate) from_offset: u64,
    pub(crate) changed_from: u64,
    pub(crate) history: Option<HistoryPoint>,
}

/// A block, and what a note of its upload says about its log.
pub(crate) struct Address {
    pub(crate) log: String,
    incarnation: u64,
    begins_log: bool,
    rows: RowsOrigin,
    pub(crate) block: Block,
}

impl Address {
    fn add_to(&self, note: &mut Upload) {
        let Self { incarnation, begins_log, .. } = *self;
        let RowsOrigin { from_offset, changed_from, history } = self.rows;
        let log = self.log.clone();
        let block = Some(self.block.clone());
        if self.block.has_rows {
            let rows = UploadedRows { log, incarnation, block, from_offset, changed_from, history };
            note.rows.push(rows);
        } else {
            note.blocks.push(UploadedBlock { log, incarnation, block, begins_log });
        }
    }
}

pub(crate) struct Packer {
    store: Store,
    chain: u64,
    round: u64,
    /// The number of the object that is being filled, its blocks and their size.
    part: u32,
    filling: Vec<(Address, Vec<u8>)>,
    filled_bytes: usize,
    uploads: VecDeque<RemoteHandle<Result<Vec<Address>>>>,
    uploaded: Vec<Address>,
    pub(crate) raw_bytes: u64,
}

impl Packer {
    pub(crate) fn new(store: Store, chain: u64, round: u64, part: u32) -> Self {
        Self {
            store,
            chain,
            round,
            part,
            filling: Vec::new(),
            filled_bytes: 0,
            uploads: VecDeque::new(),
            uploaded: Vec::new(),
            raw_bytes: 0,
        }
    }

    /// Adds sorted rows and consecutive batches of a log. Waits while the uploads are behind.
    pub(crate) async fn add(
        &mut self,
        mut log: Source<'_>,
        rows: Vec<Row>,
        batches: Vec<StoredBatch>,
    ) -> Result<()> {
        for rows in split(rows) {
            let end = rows.last().expect("no block is empty").offset + 1;
            self.add_block(log, Batches { rows, ..Batches::default() }).await?;
            log.rows.from_offset = end;
        }
        for batches in split(batches) {
            self.add_block(log, Batches { batches, ..Batches::default() }).await?;
        }
        Ok(())
    }

    async fn add_block(&mut self, log: Source<'_>, content: Batches) -> Result<()> {
        let address = content.address().expect("the draft has checked the offsets");
        let (block, raw) = (Block { round: self.round, ..address }, content.encode_to_vec());
        if raw.len() > MAX_DATA_BYTES {
            return Err(Error::BadCut {
                problem: format!("a batch of {:?} exceeds 16 MiB", log.name),
            });
        }
        if self.filled_bytes + raw.len() > MAX_DATA_BYTES {
            self.upload(self.round == 1).await?;
        }
        self.filled_bytes += raw.len();
        self.raw_bytes += raw.len() as u64;
        let address = Address {
            log: log.name.to_owned(),
            incarnation: log.incarnation,
            begins_log: block.first_offset <= log.start_offset
                && log.start_offset < block.next_offset,
            rows: log.rows,
            block: Block { part: self.part, ..block },
        };
        self.filling.push((address, raw));
        Ok(())
    }

    async fn upload(&mut self, is_resumable: bool) -> Result<()> {
        self.wait_until_at_most(PARALLEL_UPLOADS - 1).await?;
        let (blocks, bytes) = (mem::take(&mut self.filling), mem::take(&mut self.filled_bytes));
        let (store, chain) = (self.store.clone(), self.chain);
        self.part += 1;
        self.uploads.push_back(task::spawn(async move {
            let (name, object, addresses) =
                task::blocking(move || pack(chain, blocks, bytes)).await;
            // The name determines the content, so overwriting is harmless, and can be retried.
            store.put(&name, object.into()).await?;
            if is_resumable {
                let mut note = Upload::default();
                addresses.iter().for_each(|address| address.add_to(&mut note));
                uploads::save(&store, chain, note).await?;
            }
            Ok::<_, Error>(addresses)
        }));
        Ok(())
    }

    async fn wait_until_at_most(&mut self, uploads: usize) -> Result<()> {
        while self.uploads.len() > uploads
            && let Some(upload) = self.uploads.pop_front()
        {
            self.uploaded.extend(upload.await?);
        }
        Ok(())
    }

    /// The addresses of all blocks, in the order in which they were added, once all are stored.
    pub(crate) async fn finish(mut self) -> Result<Vec<Address>> {
        if !self.filling.is_empty() {
            self.upload(false).await?;
        }
        self.wait_until_at_most(0).await?;
        Ok(self.uploaded)
    }
}

/// Splits batches or rows into the contents of blocks.
fn split<T: Message>(items: Vec<T>) -> Vec<Vec<T>> {
    let (mut blocks, mut bytes) = (Vec::<Vec<T>>::new(), 0);
    for item in items {
        let item_bytes = prost::encoding::message::encoded_len(1, &item);
        bytes += item_bytes;
        match blocks.last_mut() {
            Some(block) if bytes <= BLOCK_BYTES => block.push(item),
            _ => {
                blocks.push(vec![item]);
                bytes = item_bytes;
            }
        }
    }
    blocks
}

/// The name and content of a data object, and the addresses of its blocks.
fn pack(
    chain: u64,
    blocks: Vec<(Address, Vec<u8>)>,
    bytes: usize,
) -> (String, Vec<u8>, Vec<Address>) {
    let mut context = zstd_safe::CCtx::create();
    let (mut object, mut addresses) = (Vec::with_capacity(bytes), Vec::new());
    for (mut address, raw) in blocks {
        codec::pack(&mut context, &raw, &mut address.block, &mut object);
        addresses.push(address);
    }
    let hash = codec::sha256(&object);
    addresses.iter_mut().for_each(|address| address.block.object_sha256 = hash.clone());
    (layout::data(chain, &hash), object, addresses)
}
