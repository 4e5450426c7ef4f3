//! A guest of a replicated volume. It uses the client that the NBD server uses, and ends only when that refuses it.

use std::collections::BTreeMap;
use std::ops::Range;

use base::ErrorCode;
use compute::VolumeGrant;
use futures::future::try_join_all;
use volume::limits::{BLOCK_BYTES, EXTENT_BLOCKS};
use workers::{Context, Result, VolumeClient};

use crate::background::outside::Shared;
use crate::check::background::volumes::{FENCED, Value, Verdict};

/// Each lane has blocks of its own in every area, and one request under way.
const LANES: u64 = 3;
const LANE_BLOCKS: u64 = 4;
/// Where the areas begin, the busiest first. One spans two extents, and the last exists only after a growth.
const AREAS: [u64; 4] = [0, 2 * EXTENT_BLOCKS - 6, 9 * EXTENT_BLOCKS, 16 * EXTENT_BLOCKS];

pub struct Guest {
    outside: Shared,
    client: VolumeClient,
    number: u64,
    areas: Vec<u64>,
}

fn judge<T>(outside: &Shared, verdict: Verdict<T>) -> Option<T> {
    verdict.map_err(|(invariant, detail)| outside.lock().check(invariant, Err(detail))).ok()
}

impl Guest {
    pub async fn attach(outside: Shared, context: Context, grant: VolumeGrant) -> Result<Guest> {
        let (client, blocks) = VolumeClient::attach(&context, grant, 0).await?;
        if grant.writes {
            outside.lock().volume.attach(grant.revision);
        }
        Ok(Guest {
            outside,
            client,
            number: grant.revision,
            areas: AREAS.into_iter().filter(|first| *first < blocks).collect(),
        })
    }

    pub async fn work(self) -> Result<()> {
        self.verify().await?;
        try_join_all((0..LANES).map(|lane| self.run_lane(lane))).await.map(drop)
    }

    async fn run_lane(&self, lane: u64) -> Result<()> {
        let outside = &self.outside;
        while !outside.is_closing() {
            let area = self.areas.iter().find(|_| outside.chance(88)).unwrap_or(&AREAS[0]);
            let [one, other] = [(); 2].map(|()| area + lane * LANE_BLOCKS + outside.below(LANE_BLOCKS));
            let blocks = one.min(other)..one.max(other) + 1;
            match outside.below(10) {
                0..2 => self.write(blocks, Value::default()).await?,
                2..6 => self.write(blocks, Value { guest: self.number, number: outside.below(1 << 40) }).await?,
                _ => self.compare(blocks).await?,
            }
            outside.pause(0, 30).await;
        }
        Ok(())
    }

    async fn write(&self, blocks: Range<u64>, value: Value) -> Result<()> {
        let data: Vec<_> =
            blocks.clone().filter(|_| value != Value::default()).map(|block| value.content(block)).collect();
        let may_succeed = self.outside.with(|it| it.volume.begin_write(self.number, blocks.clone(), value));
        self.client.write(blocks.clone(), data.concat().into()).await?;
        judge(
            &self.outside,
            may_succeed.then_some(()).ok_or_else(|| (FENCED, format!("guest {} writes {blocks:?}", self.number))),
        );
        self.outside.lock().volume.end_write(self.number, blocks);
        Ok(())
    }

    async fn read(&self, blocks: Range<u64>) -> Result<Vec<(u64, Value)>> {
        let data = self.client.read(blocks.clone()).await?;
        let value = |(block, content)| Some((block, judge(&self.outside, Value::of(block, content))?));
        Ok(blocks.zip(data.chunks(BLOCK_BYTES as usize)).filter_map(value).collect())
    }

    /// The world judges whether a block may be lost. Writing it again repairs it.
    async fn compare(&self, blocks: Range<u64>) -> Result<()> {
        let values = match self.read(blocks.clone()).await {
            Err(failure) if failure.code == ErrorCode::Corrupt => return self.write(blocks, Value::default()).await,
            values => values?,
        };
        for (block, value) in values {
            judge(&self.outside, self.outside.with(|it| it.volume.read(self.number, block, value)));
        }
        self.outside.count("reads of volumes compared");
        Ok(())
    }

    pub async fn verify(&self) -> Result<()> {
        try_join_all(self.areas.iter().map(|first| self.compare(*first..first + LANES * LANE_BLOCKS))).await.map(drop)
    }

    pub async fn content(self) -> Result<BTreeMap<u64, Value>> {
        let areas = try_join_all(self.areas.iter().map(|first| self.read(*first..first + LANES * LANE_BLOCKS))).await?;
        Ok(areas.into_iter().flatten().collect())
    }
}
