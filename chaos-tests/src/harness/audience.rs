//! A `read_committed` consumer that follows topics while they are written: how late records reach it, and for how long each stream is
//! silent. What nodes say of their latency ends with the commit, and is no finer than the buckets of a histogram.

use std::{
    collections::BTreeMap,
    sync::mpsc::{self, TryRecvError},
    thread::{self, JoinHandle},
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context as _, Result, anyhow};
use rdkafka::{Offset, consumer::BaseConsumer};

use super::{
    contents::reader,
    streams::{StreamId, received_at},
};

const POLL: Duration = Duration::from_millis(50);
const SEATED_MAX: Duration = Duration::from_secs(60);

/// Dropping it ends the reading.
#[derive(Debug)]
pub struct Audience {
    stays: mpsc::Sender<()>,
    reading: JoinHandle<Heard>,
}

/// Milliseconds, in ascending order.
#[derive(Debug, Default)]
pub struct Heard {
    /// Of each record, from the read of its frame.
    latencies: Vec<f32>,
    /// Of each stream, its longest.
    silences: Vec<f32>,
}

impl Audience {
    /// Follows partition 0 of these topics from their ends, and returns when it has heard so many streams: from then on it counts.
    pub fn seat<'a>(bootstrap: &str, topics: impl IntoIterator<Item = &'a String>, streams: usize) -> Result<Self> {
        let consumer = reader(bootstrap, topics, Offset::End)?;
        let ((stays, staying), (seated, is_seated)) = (mpsc::channel(), mpsc::channel());
        let reading = thread::spawn(move || listen(&consumer, streams, &seated, &staying));
        is_seated.recv_timeout(SEATED_MAX).with_context(|| format!("not all of {streams} streams are heard"))?;
        Ok(Self { stays, reading })
    }

    pub fn leave(self) -> Result<Heard> {
        drop(self.stays);
        self.reading.join().map_err(|_| anyhow!("the reader has panicked"))
    }
}

impl Heard {
    /// As figures of a story.
    pub fn latencies(&self) -> Vec<(String, f64)> {
        quantiles("reader_latency", &self.latencies)
    }

    /// The same of so many streams that were silent for longest: those that a fault has not touched would flatter the median.
    pub fn silences(&self, streams: usize) -> Vec<(String, f64)> {
        quantiles("stream_silence", &self.silences[self.silences.len().saturating_sub(streams)..])
    }
}

fn listen(consumer: &BaseConsumer, streams: usize, seated: &mpsc::Sender<()>, staying: &mpsc::Receiver<()>) -> Heard {
    let ms = |time: Duration| time.as_secs_f32() * 1e3;
    let (mut latencies, mut last) = (Vec::new(), BTreeMap::new());
    while staying.try_recv() == Err(TryRecvError::Empty) {
        // A broker that is busy is asked again.
        let Some(Ok(message)) = consumer.poll(POLL) else { continue };
        let (now, is_seated) = (Instant::now(), last.len() >= streams);
        let (at, longest) = last.entry(StreamId::of(&message)).or_insert((now, Duration::ZERO));
        let silence = now - std::mem::replace(at, now);
        if is_seated {
            *longest = silence.max(*longest);
            latencies.extend(received_at(&message).and_then(|at| SystemTime::now().duration_since(at).ok()).map(ms));
        } else if last.len() >= streams {
            // Whoever has given up waiting ends this loop, too.
            let _ = seated.send(());
        }
    }
    let mut silences: Vec<f32> = last.into_values().map(|(at, longest)| ms(longest.max(at.elapsed()))).collect();
    latencies.sort_unstable_by(f32::total_cmp);
    silences.sort_unstable_by(f32::total_cmp);
    Heard { latencies, silences }
}

/// By nearest rank.
fn quantiles(of: &str, ascending: &[f32]) -> Vec<(String, f64)> {
    let figure = |(name, percent): (&str, usize)| {
        let ms = ascending.get((ascending.len() * percent).div_ceil(100).checked_sub(1)?)?;
        Some((format!("{of}_{name}_ms"), (f64::from(*ms) * 10.0).round() / 10.0))
    };
    [("p50", 50), ("p99", 99), ("max", 100)].into_iter().filter_map(figure).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_that_were_not_touched_do_not_count() {
        let heard = Heard { silences: (1..=300_u16).map(f32::from).collect(), ..Heard::default() };
        let ms: Vec<f64> = heard.silences(100).into_iter().map(|(_, ms)| ms).collect();
        assert_eq!(ms, [250.0, 299.0, 300.0]);
        assert_eq!(heard.latencies(), []);
    }
}
