/** Creates and recognises the IDs of tasks, job arrays and array elements. */

/** Crockford's base32: no i, l, o, u, so that ids can be read aloud and typed. */
const alphabet = '0123456789abcdefghjkmnpqrstvwxyz';
const countLength = 4;
const timeLength = 10;
const randomLength = 6;

/** Length of a task ID in characters. */
export const taskIdLength = countLength + timeLength + randomLength;

let cachedMs = -1;
let cachedTime = '';

/**
 * Encodes 48 bits of time as 10 characters. Cached, because many IDs are created in the same
 * millisecond.
 */
function encodeTime(wallMs: number): string {
  if (wallMs === cachedMs) return cachedTime;
  let rest = wallMs;
  let text = '';
  for (let i = 0; i < timeLength; i++) {
    text = alphabet.charAt(rest % 32) + text;
    rest = Math.floor(rest / 32);
  }
  cachedMs = wallMs;
  cachedTime = text;
  return text;
}

/** Encodes the low bits of a number, five bits per character. */
function encodeBits(value: number, length: number): string {
  let text = '';
  for (let shift = 5 * (length - 1); shift >= 0; shift -= 5) {
    text += alphabet.charAt((value >>> shift) & 31);
  }
  return text;
}

/**
 * Creates a task ID in Crockford base32: a 4-character counter, 6 random characters and 10
 * characters of creation time (ms since 1970). With the counter first, a short prefix distinguishes
 * tasks that were created together, and new IDs are adjacent in the store's index.
 * @param sequence 0 … 2^20 - 1, incrementing within this process.
 * @param random 0 … 2^30 - 1.
 */
export function makeTaskId(wallMs: number, sequence: number, random: number): string {
  return encodeBits(sequence, countLength) + encodeBits(random, randomLength) + encodeTime(wallMs);
}

/**
 * Derives the IDs of a batch of tasks from its idempotency key. As in `makeTaskId`, the first
 * characters are a counter.
 * @param hash Hash of the key, at least 19 bytes.
 * @param count 1 … 2^20.
 */
export function derivedTaskIds(hash: Uint8Array, count: number): readonly string[] {
  const [high = 0, middle = 0, low = 0, ...others] = hash;
  const common = others.slice(0, taskIdLength - countLength);
  const end = common.map((byte) => alphabet.charAt(byte & 31)).join('');
  const first = (high << 16) | (middle << 8) | low;
  return Array.from({ length: count }, (_, at) => encodeBits(first + at, countLength) + end);
}

/** Returns whether the text is a complete task ID. */
export function isTaskId(text: string): boolean {
  return text.length === taskIdLength && /^[0-9a-hjkmnp-tv-z]+$/.test(text);
}

/** Returns whether the text is a job array ID, such as `g12`. */
export function isArrayId(text: string): boolean {
  return /^g[1-9]\d{0,11}$/i.test(text);
}

/**
 * Returns the display ID of a job array element, such as `g12.5`. The index is its `MUSTER_INDEX`.
 */
export function elementId(arrayId: string, index: number): string {
  return `${arrayId}.${index}`;
}

/** Parses an element ID. Returns null if the text is not one. */
export function elementOf(text: string): { readonly array: string; readonly index: number } | null {
  const [, array = '', index = ''] = /^(g[1-9]\d{0,11})\.(\d{1,12})$/i.exec(text) ?? [];
  return index === '' ? null : { array: array.toLowerCase(), index: Number(index) };
}

/** What a Slurm job number stands for: the id of a task or of an element, and that of a whole job array. */
export interface NumberedWork {
  readonly task: string;
  readonly array?: string;
}
