/** Reads files that may be compressed with gzip or zstd. */
import { type FileHandle, open } from 'node:fs/promises';
import { pipeline, Readable, type Transform } from 'node:stream';
import { createGunzip, createZstdDecompress } from 'node:zlib';

/** Streams a byte range of a file, decompressing it if it is gzip or zstd data. */
export async function readDecompressed(
  path: string,
  { start, end }: { readonly start: number; readonly end: number },
): Promise<Readable> {
  if (end <= start) return Readable.from([]);
  const file = await open(path);
  try {
    const decompressor = decompressorOf(await firstBytes(file, start));
    const content = file.createReadStream({ start, end: end - 1, highWaterMark: 256 << 10 });
    if (!decompressor) return content;
    // `pipeline` destroys both streams when either one closes.
    return pipeline(content, decompressor(), () => undefined);
  } catch (error) {
    await file.close();
    throw error;
  }
}

export async function isCompressedFile(path: string): Promise<boolean> {
  await using file = await open(path);
  return decompressorOf(await firstBytes(file, 0)) !== undefined;
}

async function firstBytes(file: FileHandle, start: number): Promise<string> {
  const { buffer, bytesRead } = await file.read(Buffer.alloc(4), 0, 4, start);
  return buffer.toString('hex', 0, bytesRead);
}

function decompressorOf(magic: string): (() => Transform) | undefined {
  if (magic.startsWith('1f8b')) return createGunzip;
  return magic === '28b52ffd' ? createZstdDecompress : undefined;
}
