/** What is used of the messages of multicast DNS (RFC 6762, 1035). */

const recordTypes = { a: 1, txt: 16, nsec: 47, any: 255 } as const;
const internet = 1;
const headBytes = 12;
/** Those of one message that are looked at. */
const entriesMax = 64;
const nameLengthMax = 255;
/** A name has at most 127 labels, and a valid encoding needs at most one compression pointer for each. */
const pointersMax = 127;
/** Another gateway, or a host that has the name? Gateways say this with their answers. */
const mark = 'muster';
/** How long an answer counts, s: a machine that is gone should not be asked for long. */
const lifeS = 60;
/** The same for those who asked with plain DNS (6.7). */
const plainLifeS = 10;

export interface MdnsQuestion {
  /** In lower case, without a dot at the end. */
  readonly name: string;
  readonly type: number;
  /** It wants the answer for itself alone. */
  readonly isUnicast: boolean;
}

export interface MdnsMessage {
  readonly id: number;
  readonly questions: readonly MdnsQuestion[];
  /** Names that somebody says to have an address. */
  readonly answers: readonly { readonly name: string; readonly isGateway: boolean }[];
}

/** Undefined for what is no such message. Never throws. */
export function readMdns(bytes: Uint8Array): MdnsMessage | undefined {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  try {
    return read(view);
  } catch (error) {
    // It ends before it should.
    if (error instanceof RangeError) return undefined;
    throw error;
  }
}

function read(view: DataView): MdnsMessage {
  let at = headBytes;
  const isAnswer = view.getUint8(2) >= 0x80;
  const questions: MdnsQuestion[] = [];
  const next = () => {
    const { name, end } = readName(view, at);
    at = end + 4;
    return { name, type: view.getUint16(end), flags: view.getUint16(end + 2) };
  };
  for (let left = Math.min(view.getUint16(4), entriesMax); left > 0; left--) {
    const { name, type, flags } = next();
    if (!isAnswer && (flags & 0x7fff) === internet) {
      questions.push({ name, type, isUnicast: flags >= 0x8000 });
    }
  }
  const names = new Set<string>();
  const marked = new Set<string>();
  const count = view.getUint16(6) + view.getUint16(8) + view.getUint16(10);
  for (let left = isAnswer ? Math.min(count, entriesMax) : 0; left > 0; left--) {
    const { name, type } = next();
    const length = view.getUint16(at + 4);
    const start = at + 6;
    at = start + length;
    if (type === recordTypes.a) names.add(name);
    if (type === recordTypes.txt && textAt(view, start) === mark) marked.add(name);
  }
  const answers = [...names].map((name) => ({ name, isGateway: marked.has(name) }));
  return { id: view.getUint16(0), questions, answers };
}

/** Names may point to others before them. Throws RangeError when it is none. */
function readName(view: DataView, from: number): { readonly name: string; readonly end: number } {
  const labels: string[] = [];
  let at = from;
  let end = 0;
  let length = 0;
  let pointers = 0;
  for (;;) {
    const size = view.getUint8(at);
    if (size === 0) return { name: labels.join('.').toLowerCase(), end: end || at + 1 };
    if (size >= 0xc0) {
      end ||= at + 2;
      const target = view.getUint16(at) & 0x3fff;
      if (target >= at) throw new RangeError('it points forward');
      pointers += 1;
      if (pointers > pointersMax)
        throw new RangeError('the name has too many compression pointers');
      at = target;
    } else {
      const label = textAt(view, at);
      length += size + 1;
      if (length > nameLengthMax) throw new RangeError('the name is too long');
      labels.push(label);
      at += size + 1;
    }
  }
}

/** Its length stands before it. */
function textAt(view: DataView, at: number): string {
  const size = view.getUint8(at);
  const codes = Array.from({ length: size }, (_, index) => view.getUint8(at + 1 + index));
  return String.fromCharCode(...codes);
}

/** Who has this name? */
export function mdnsQuery(name: string): Uint8Array {
  return message({ id: 0, flags: 0, counts: [1, 0, 0] }, [
    ...nameBytes(name),
    0,
    recordTypes.any,
    0,
    1,
  ]);
}

/**
 * The name leads to this IPv4 address, among others, and to no IPv6 address.
 *
 * @param question the one that it answers, when that came by plain DNS
 */
export function mdnsAnswer(
  name: string,
  address: string,
  question?: { readonly id: number; readonly type: number },
): Uint8Array {
  const owner = nameBytes(name);
  const isPlain = question !== undefined;
  const record = (type: number, data: readonly number[]) => {
    const life = isPlain ? plainLifeS : lifeS;
    return [...owner, 0, type, 0, internet, 0, 0, 0, life, 0, data.length, ...data];
  };
  const asked = isPlain ? [...owner, 0, question.type, 0, internet] : [];
  return message({ id: question?.id ?? 0, flags: 0x8400, counts: [isPlain ? 1 : 0, 1, 2] }, [
    ...asked,
    ...record(recordTypes.a, address.split('.').map(Number)),
    ...record(recordTypes.txt, [mark.length, ...codesOf(mark)]),
    // Of the types below 8 there is only A: nobody waits for another address.
    ...record(recordTypes.nsec, [...owner, 0, 1, 0x40]),
  ]);
}

function message(
  head: {
    readonly id: number;
    readonly flags: number;
    /** Questions, answers, additional records. */
    readonly counts: readonly [number, number, number];
  },
  body: readonly number[],
): Uint8Array {
  const bytes = new Uint8Array(headBytes + body.length);
  const view = new DataView(bytes.buffer);
  const [questions, answers, additional] = head.counts;
  for (const [index, value] of [head.id, head.flags, questions, answers, 0, additional].entries()) {
    view.setUint16(index * 2, value);
  }
  bytes.set(body, headBytes);
  return bytes;
}

function nameBytes(name: string): readonly number[] {
  return [...name.split('.').flatMap((label) => [label.length, ...codesOf(label)]), 0];
}

function codesOf(text: string): readonly number[] {
  return Array.from(text, (character) => character.charCodeAt(0));
}
