/** Finds the *figures* of a task: the numbers in the last line of its stdout that is a JSON object. */

/** An integer that a double would round, such as a seed, keeps its digits, also in `JSON.stringify`. */
type Figure = number | RawJSON;
export type Figures = ReadonlyMap<string, Figure>;

export const figureLimits = {
  countMax: 64,
  nameLengthMax: 64,
  /** A nested number is named by its path, such as `test.auc`. */
  depthMax: 3,
  /** Bounds the work for output in which many lines only look like objects. */
  candidatesMax: 100,
  /** Holds the longest names, even if each character is escaped. */
  jsonLengthMax: 32 << 10,
  /** The end of stdout that a node searches. */
  searchedBytesMax: 1 << 20,
} as const;

/** Python's `json.dumps` writes these words for a run that has diverged. */
const stringOrNonNumber = /("(?:[^"\\]|\\.)*"?)|-?Infinity|NaN/g;

/** 80 digits hold 256 bits, and still fit in `jsonLengthMax`. */
const longInteger = /^-?\d{16,80}$/;

const exactly = (_: string, value: unknown, { source = '' }: { source?: string }): unknown =>
  longInteger.test(source) && !Number.isSafeInteger(value) ? JSON.rawJSON(source) : value;

const isObject = (value: unknown): value is object =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

function parseObject(line: string): object | undefined {
  try {
    const value: unknown = JSON.parse(
      line.replace(stringOrNonNumber, (_, text?: string) => text ?? 'null'),
      exactly,
    );
    return isObject(value) ? value : undefined;
  } catch {
    return undefined;
  }
}

function* numbersIn(object: object, prefix: string, depth: number): Generator<[string, Figure]> {
  for (const [key, value] of Object.entries(object)) {
    const name = prefix + key;
    if (key === '' || name.length > figureLimits.nameLengthMax) continue;
    if (Number.isFinite(value) || JSON.isRawJSON(value)) yield [name, value];
    else if (isObject(value) && depth > 1) yield* numbersIn(value, `${name}.`, depth - 1);
  }
}

/**
 * Undefined if no line is a JSON object.
 * @param isWhole False if the text is only the end of the output, so that its first line may be cut.
 */
export function figuresIn(text: string, isWhole: boolean): Figures | undefined {
  if (!text.includes('}')) return undefined;
  // A progress bar ends its lines with a carriage return.
  const lines = text.split(/[\r\n]/).slice(isWhole ? 0 : 1);
  const candidates = lines.map((line) => line.trim()).filter((line) => /^\{.*\}$/s.test(line));
  for (const line of candidates.slice(-figureLimits.candidatesMax).toReversed()) {
    const object = parseObject(line);
    if (object)
      return new Map(numbersIn(object, '', figureLimits.depthMax).take(figureLimits.countMax));
  }
  return undefined;
}

interface Stdout {
  readonly size_bytes: number;
  readonly tail_base64: string;
  readonly figures_json?: string;
}

/** The figures of an ended attempt. Its node reports those that precede the tail. */
export function figuresOf({
  size_bytes: sizeBytes,
  tail_base64: tail,
  figures_json: json,
}: Stdout): Figures | undefined {
  if (json !== undefined) return figuresIn(json, true);
  const bytes = Buffer.from(tail, 'base64');
  return figuresIn(bytes.toString(), bytes.length >= sizeBytes);
}
