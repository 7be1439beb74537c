/** Builds tar entries for hostile layers. */
import { tarHeader } from '../../../lib/tar.ts';

/** Builds one tar entry without the file system, so that it can be malformed. */
export function rawEntry(name: string, type: string, content = '', mode = 0o644): Buffer {
  const about = { name: Buffer.from(name, 'latin1'), sizeBytes: content.length, mode };
  const header = Buffer.from(tarHeader(about));
  const block = header.subarray(-512);
  block.write(`${mode.toString(8).padStart(7, '0')}\0`, 100);
  block.write(type, 156);
  const checksum = block.fill(' ', 148, 156).reduce((sum, byte) => sum + byte, 0);
  block.write(`${checksum.toString(8).padStart(6, '0')}\0`, 148);
  return Buffer.concat([
    header,
    Buffer.from(content, 'latin1'),
    Buffer.alloc(-content.length & 511),
  ]);
}

export function rawLink(name: string, target: string, type = '2'): Buffer {
  return Buffer.concat([rawEntry('link', 'K', `${target}\0`), rawEntry(name, type)]);
}
