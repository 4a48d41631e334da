//! Recognises what other programs have compressed, and decodes it.

use std::io::{self, BufRead, Read};

use super::{
    bounds::Bounds,
    stream::{STEP, is_database, is_delta},
};
use crate::{
    formats::magic::Magic,
    input::{container::zstd, datadir::is_tar},
};

/// Reads the content of a stream that zstd, gzip, xz or bzip2 has compressed, as far as the
/// features allow. Any other stream stays as it is.
///
/// Also returns how many bytes the caller may read. `given_bytes` replaces that limit, which
/// otherwise follows from `file_bytes`, the length of the stream. Pass 0 if that is unknown.
///
/// # Errors
/// If the first bytes cannot be read.
pub fn decompressing<'i>(
    mut input: impl BufRead + 'i,
    file_bytes: u64,
    given_bytes: Option<u64>,
) -> io::Result<(Box<dyn Read + 'i>, u64)> {
    let mut head = Vec::new();
    input.by_ref().take(8).read_to_end(&mut head)?;
    let Some(compression) = Compression::from_magic(&head) else {
        let plain: Box<dyn Read + 'i> = Box::new(io::Cursor::new(head).chain(input));
        return Ok((plain, Bounds { stored_bytes: file_bytes, given_bytes }.archive_limit()));
    };

    // Reading ahead shows the length of a short pipe, which then has the same limit as a file.
    if given_bytes.is_none() {
        input.by_ref().take(STEP as u64).read_to_end(&mut head)?;
    }
    let bounds = Bounds { stored_bytes: file_bytes.max(head.len() as u64), given_bytes };
    Ok((compression.decoder(io::Cursor::new(head).chain(input))?, bounds.stream_limit()))
}

/// How a file is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Compression {
    Zstd,
    #[cfg(feature = "deflate")]
    Gzip,
    #[cfg(feature = "deflate")]
    Zlib,
    #[cfg(feature = "archives")]
    Xz,
    #[cfg(feature = "archives")]
    Bzip2,
    /// LZW as Go writes it, with the lowest bit first. The program `compress` has another format.
    #[cfg(feature = "archives")]
    Lzw,
}

impl Compression {
    /// The formats that have no reliable first bytes.
    const WITHOUT_MAGIC: &[Self] = &[
        #[cfg(feature = "deflate")]
        Self::Zlib,
        #[cfg(feature = "archives")]
        Self::Lzw,
    ];

    /// Recognises a file by its first bytes.
    pub fn from_magic(head: &[u8]) -> Option<Self> {
        match Magic::of(head)? {
            Magic::Zstd => Some(Self::Zstd),
            #[cfg(feature = "deflate")]
            Magic::Gzip => Some(Self::Gzip),
            #[cfg(feature = "archives")]
            Magic::Xz => Some(Self::Xz),
            #[cfg(feature = "archives")]
            Magic::Bzip2 => Some(Self::Bzip2),
            _ => None,
        }
    }

    /// Recognises a file by its first bytes, or else by what they decode to.
    pub fn detect(head: &[u8]) -> Option<Self> {
        const PROBE_BYTES: u64 = 16 << 10;

        let holds_backup = |format: &Self| {
            let mut plain = Vec::new();
            // `head` may end anywhere, so only what comes before an error counts.
            let _ =
                format.decoder(head).and_then(|it| it.take(PROBE_BYTES).read_to_end(&mut plain));
            is_database(&plain) || is_tar(&plain) || is_delta(&plain)
        };
        Self::from_magic(head).or_else(|| Self::WITHOUT_MAGIC.iter().copied().find(holds_backup))
    }

    pub fn decoder<'i>(self, input: impl BufRead + 'i) -> io::Result<Box<dyn Read + 'i>> {
        Ok(match self {
            Self::Zstd => Box::new(zstd::decoder(input)?),
            #[cfg(feature = "deflate")]
            Self::Gzip => Box::new(Gzip(Some(flate2::bufread::GzDecoder::new(input)))),
            #[cfg(feature = "deflate")]
            Self::Zlib => Box::new(flate2::bufread::ZlibDecoder::new(input)),
            #[cfg(feature = "archives")]
            // The limit is 2 GiB, given in KiB, because `xz` allows a dictionary of 1.5 GiB.
            Self::Xz => Box::new(lzma_rust2::XzReader::new_mem_limit(input, true, 2 << 20)),
            #[cfg(feature = "archives")]
            Self::Bzip2 => Box::new(Bzip2 { input, stream: None }),
            #[cfg(feature = "archives")]
            Self::Lzw => Box::new(Lzw(weezl::decode::Decoder::new(weezl::BitOrder::Lsb, 8), input)),
        })
    }
}

/// Decodes all members of a gzip file. Like `gzip`, it ignores what follows them: bsdtar pads its
/// output, and kubectl adds a line.
#[cfg(feature = "deflate")]
struct Gzip<R>(Option<flate2::bufread::GzDecoder<R>>);

#[cfg(feature = "deflate")]
impl<R: BufRead> Read for Gzip<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(member) = &mut self.0 {
            let len = member.read(buffer)?;
            if len > 0 || buffer.is_empty() {
                return Ok(len);
            }

            // Another member follows if the next byte is the first of gzip's magic number.
            let rest = member.get_mut();
            let has_next_member = rest.fill_buf()?.first() == Some(&0x1f);
            let rest = self.0.take().filter(|_| has_next_member).map(|member| member.into_inner());
            self.0 = rest.map(flate2::bufread::GzDecoder::new);
        }
        Ok(0)
    }
}

/// Decodes all streams of a bzip2 file. The library's own reader goes on after a failed allocation,
/// and then reports damage.
#[cfg(feature = "archives")]
struct Bzip2<R> {
    input: R,
    /// `None` between two streams.
    stream: Option<bzip2::Decompress>,
}

#[cfg(feature = "archives")]
impl<R: BufRead> Read for Bzip2<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let input = self.input.fill_buf()?;
            let is_at_end = input.is_empty();
            if buffer.is_empty() || (is_at_end && self.stream.is_none()) {
                return Ok(0);
            }

            let stream = self.stream.get_or_insert_with(|| bzip2::Decompress::new(false));
            let (in_before, out_before) = (stream.total_in(), stream.total_out());
            let status = stream.decompress(input, buffer);
            let len = (stream.total_out() - out_before) as usize;
            self.input.consume((stream.total_in() - in_before) as usize);

            match status.map_err(io::Error::other)? {
                bzip2::Status::MemNeeded => {
                    let message = "bzip2 cannot allocate a block";
                    return Err(io::Error::new(io::ErrorKind::OutOfMemory, message));
                }
                bzip2::Status::StreamEnd => self.stream = None,
                _ if is_at_end && len == 0 => {
                    let message = "the bzip2 stream is incomplete";
                    return Err(io::Error::new(io::ErrorKind::UnexpectedEof, message));
                }
                _ => {}
            }
            if len > 0 {
                return Ok(len);
            }
        }
    }
}

/// Decodes an LZW stream. It holds the decoder and its input.
#[cfg(feature = "archives")]
struct Lzw<R>(weezl::decode::Decoder, R);

#[cfg(feature = "archives")]
impl<R: BufRead> Read for Lzw<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Self(decoder, input) = self;
        while !decoder.has_ended() && !buffer.is_empty() {
            let result = decoder.decode_bytes(input.fill_buf()?, buffer);
            input.consume(result.consumed_in);
            match result.status.map_err(io::Error::other)? {
                _ if result.consumed_out > 0 => return Ok(result.consumed_out),
                weezl::LzwStatus::NoProgress => return Err(io::ErrorKind::UnexpectedEof.into()),
                weezl::LzwStatus::Ok | weezl::LzwStatus::Done => {}
            }
        }
        Ok(0)
    }
}
