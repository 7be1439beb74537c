/**
 * Names of files are bytes, and paths in a task's spec and result are text. There `\xE9` is a byte that
 * belongs to no letter of UTF-8, as in names that older programs wrote, and `\x5C` is a backslash, which a
 * path has in no other way.
 */

/** In a text with a byte for each letter: a letter of UTF-8, or a byte that has to be written out. */
const pieces =
  /\\|[\xc2-\xdf][\x80-\xbf]|\xe0[\xa0-\xbf][\x80-\xbf]|\xed[\x80-\x9f][\x80-\xbf]|[\xe1-\xec\xee\xef][\x80-\xbf]{2}|\xf0[\x90-\xbf][\x80-\xbf]{2}|\xf4[\x80-\x8f][\x80-\xbf]{2}|[\xf1-\xf3][\x80-\xbf]{3}|[\x80-\xff]/g;
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });
const writtenOut = /\\x([0-9A-F]{2})/;

export function textOfName(name: Uint8Array): string {
  const binary = Array.from(name, (byte) => String.fromCharCode(byte)).join('');
  return binary.replace(pieces, (piece) => {
    const bytes = Uint8Array.from(piece, (letter) => letter.charCodeAt(0));
    if (piece.length > 1) return decoder.decode(bytes);
    return `\\x${(bytes[0] ?? 0).toString(16).toUpperCase()}`;
  });
}

/** The opposite. */
export function bytesOfPath(path: string): Uint8Array {
  const encoder = new TextEncoder();
  const parts = path.split(writtenOut).map((part, index) => {
    return index % 2 === 0 ? [...encoder.encode(part)] : [Number.parseInt(part, 16)];
  });
  return Uint8Array.from(parts.flat());
}

/** For functions of the file system: `path` below `folder`, which is a path as the system has it. */
export function localPath(directory: string, path: string): string | Buffer {
  if (path === '') return directory;
  if (!path.includes('\\')) return `${directory}/${path}`;
  return Buffer.concat([Buffer.from(`${directory}/`), bytesOfPath(path)]);
}
