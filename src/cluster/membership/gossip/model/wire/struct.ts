/** Composable codecs that map TypeScript values to go-msgpack's encoding of Go types. */
import { equalBytes } from '../../../../../lib/bytes.ts';
import { MsgpackReader, MsgpackWriter } from './msgpack.ts';

/** The codec for one type. */
export interface WireType<T> {
  /** The zero value, used for a missing field. */
  empty(): T;
  read(reader: MsgpackReader): T;
  write(writer: MsgpackWriter, value: T): void;
  /** Go's `omitempty`: the field is omitted if this returns true. */
  isOmitted?(value: T): boolean;
}

export const text: WireType<string> = {
  empty: () => '',
  read: (reader) => reader.readText(),
  write: (writer, value) => writer.writeText(value),
};

/** Decodes to a view into the input. Copy it to retain it beyond the packet's lifetime. */
export const bytes: WireType<Uint8Array> = {
  empty: () => new Uint8Array(0),
  read: (reader) => reader.readBytes(),
  write: (writer, value) => writer.writeBytes(value),
};

export const boolean: WireType<boolean> = {
  empty: () => false,
  read: (reader) => reader.readBoolean(),
  write: (writer, value) => writer.writeBoolean(value),
};

export const float: WireType<number> = {
  empty: () => 0,
  read: (reader) => reader.readFloat(),
  write: (writer, value) => writer.writeFloat(value),
};

function integerInRange(min: number, max: number): WireType<number> {
  return {
    empty: () => 0,
    read(reader) {
      const value = reader.readInteger();
      if (value >= min && value <= max) return value;
      reader.fail('a number is out of range');
      return 0;
    },
    write: (writer, value) => writer.writeInteger(value),
  };
}

export const uint8 = integerInRange(0, 0xff);
export const uint16 = integerInRange(0, 0xffff);
export const uint32 = integerInRange(0, 0xffffffff);
/** Go's uint64, as used for Lamport times. Values above 2^53 - 1 are rejected. */
export const uint53 = integerInRange(0, Number.MAX_SAFE_INTEGER);
export const int53 = integerInRange(Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER);

/** Go's `omitempty`, for text, bytes and numbers. */
export function optional<T extends string | number | Uint8Array>(type: WireType<T>): WireType<T> {
  return {
    ...type,
    isOmitted: (value) => value === 0 || (typeof value !== 'number' && value.length === 0),
  };
}

/** An array. An empty one is encoded as nil, like a nil slice in Go. */
export function list<T>(type: WireType<T>): WireType<readonly T[]> {
  return {
    empty: () => [],
    read(reader) {
      const items: T[] = [];
      const count = reader.enterArray();
      for (let i = 0; i < count && reader.problem === undefined; i++) items.push(type.read(reader));
      reader.leave();
      return items;
    },
    write(writer, items) {
      if (items.length === 0) {
        writer.writeNil();
        return;
      }
      writer.writeArrayHeader(items.length);
      for (const item of items) type.write(writer, item);
    },
  };
}

/** An array whose nil elements are skipped when decoding. */
export function sparseList<T>(type: WireType<T>): WireType<readonly T[]> {
  return {
    ...list(type),
    read(reader) {
      const items: T[] = [];
      const count = reader.enterArray();
      for (let i = 0; i < count && reader.problem === undefined; i++) {
        if (!reader.readNil()) items.push(type.read(reader));
      }
      reader.leave();
      return items;
    },
  };
}

/** A map with string keys. */
export function dictionary<T>(type: WireType<T>): WireType<ReadonlyMap<string, T>> {
  return {
    empty: () => new Map(),
    read(reader) {
      const entries = new Map<string, T>();
      const count = reader.enterMap();
      for (let i = 0; i < count && reader.problem === undefined; i++) {
        const key = reader.readText();
        entries.set(key, type.read(reader));
      }
      reader.leave();
      return entries;
    },
    write(writer, entries) {
      writer.writeMapHeader(entries.size);
      for (const [key, value] of entries) {
        writer.writeText(key);
        type.write(writer, value);
      }
    },
  };
}

type Fields = Readonly<Record<string, WireType<unknown>>>;
type StructOf<F extends Fields> = {
  readonly [K in keyof F]: F[K] extends WireType<infer T> ? T : never;
};
/** The TypeScript type that a codec decodes to. */
export type Infer<Type> = Type extends WireType<infer T> ? T : never;

interface Field {
  readonly name: string;
  readonly wireName: string;
  readonly wireBytes: Uint8Array;
  readonly type: WireType<unknown>;
}

/**
 * A Go struct, encoded as a map. Wire names are the capitalised field names, unless `names`
 * overrides them. Fields are written sorted by name, as in Go. Decoding accepts any order, skips
 * unknown fields, and gives missing fields their zero value.
 */
export function struct<F extends Fields>(
  fields: F,
  names: Partial<Record<keyof F, string>> = {},
): WireType<StructOf<F>> {
  const known: Field[] = Object.entries(fields).map(([name, type]) => {
    const wireName = names[name] ?? name.charAt(0).toUpperCase() + name.slice(1);
    return { name, wireName, wireBytes: new TextEncoder().encode(wireName), type };
  });
  known.sort((a, b) => (a.wireName < b.wireName ? -1 : 1));
  const mayOmit = known.some(({ type }) => type.isOmitted !== undefined);
  return {
    // The cast is safe, because `complete` sets every field of F using that field's codec.
    empty: () => complete({}, known) as StructOf<F>,
    read(reader) {
      const result: Record<string, unknown> = {};
      const count = reader.enterMap();
      let isComplete = count === known.length;
      for (let i = 0; i < count && reader.problem === undefined; i++) {
        const field = readField(known, reader, i);
        if (field === undefined) reader.skip();
        else result[field.name] = field.type.read(reader);
        if (field !== known[i]) isComplete = false;
      }
      reader.leave();
      // The cast is safe, because every field of F was set using that field's codec.
      return (isComplete ? result : complete(result, known)) as StructOf<F>;
    },
    write(writer, value) {
      const omitted = mayOmit ? known.filter((field) => isOmitted(field, value)).length : 0;
      writer.writeMapHeader(known.length - omitted);
      for (const field of known) {
        if (omitted > 0 && isOmitted(field, value)) continue;
        writer.writeBytes(field.wireBytes);
        field.type.write(writer, value[field.name]);
      }
    },
  };
}

function isOmitted({ name, type }: Field, value: Readonly<Record<string, unknown>>): boolean {
  return type.isOmitted?.(value[name]) === true;
}

/** Sets missing fields to their zero values. */
function complete(
  result: Record<string, unknown>,
  known: readonly Field[],
): Readonly<Record<string, unknown>> {
  for (const { name, type } of known) result[name] ??= type.empty();
  return result;
}

/**
 * Reads a field name. Fields usually arrive in sorted order, so the expected one is tried first.
 */
function readField(
  known: readonly Field[],
  reader: MsgpackReader,
  expected: number,
): Field | undefined {
  const likely = known[expected];
  if (likely !== undefined && reader.readIfSame(likely.wireBytes)) return likely;
  const name = reader.readBytes();
  return known.find(({ wireBytes }) => equalBytes(wireBytes, name));
}

/** A decoded value or an error. Trailing bytes are ignored, as in Go. */
export type Decoded<T> =
  | { readonly value: T; readonly endOffset: number; readonly problem?: undefined }
  | { readonly problem: string };

/** Reads one value that begins at `start`. */
export function decode<T>(type: WireType<T>, from: Uint8Array, start = 0): Decoded<T> {
  const reader = new MsgpackReader(from, start);
  const value = type.read(reader);
  return reader.problem === undefined
    ? { value, endOffset: reader.position }
    : { problem: reader.problem };
}

const sharedWriter = new MsgpackWriter();

/** Encodes a type byte followed by one value, the layout of all memberlist and Serf messages. */
export function encodeMessage<T>(messageType: number, type: WireType<T>, value: T): Uint8Array {
  sharedWriter.clear();
  sharedWriter.writeByte(messageType);
  type.write(sharedWriter, value);
  return sharedWriter.finish();
}

/** Encodes one value without a type byte. */
export function encode<T>(type: WireType<T>, value: T): Uint8Array {
  sharedWriter.clear();
  type.write(sharedWriter, value);
  return sharedWriter.finish();
}
