/**
 * The multicast DNS messages (RFC 6762) that the gateway reads and sends. They are encoded with
 * dns-packet but not decoded with it, because it expands every name and record, which lets one crafted
 * packet use milliseconds of CPU time.
 */
import { type Answer, AUTHORITATIVE_ANSWER, encode, type RecordType } from 'dns-packet';

const headerBytes = 12;
/** Maximum size of an mDNS message (RFC 6762 §17). */
const messageBytesMax = 9000;
/** At most this many questions, and this many records, of a message are decoded. */
const entriesMax = 64;
/** Maximum number of compression pointers in one name. Real encoders use at most one per label. */
const pointerChainMax = 16;
/** Gateways add this TXT record to their responses, to distinguish them from a host that owns the name. */
const gatewayMarker = 'muster';
/**
 * The TTL of the records in seconds. It is short, so that clients soon stop using the address of a node
 * that has failed.
 */
const ttl = 5;
const classInternet = 1;
/** In the class of a question, this bit requests a unicast response (RFC 6762 §5.4). */
const unicastBit = 0x8000;
const recordTypes = { A: 1, TXT: 16 } as const;
/** A length byte of at least this value starts a compression pointer. */
const pointerByte = 0xc0;
const labelBytesMax = 63;

export interface MdnsQuestion {
  /** In lower case, without a trailing dot. */
  readonly name: string;
  readonly type: number;
  /** The sender requests a unicast response. */
  readonly isUnicast: boolean;
}

/** Contains only names with two labels, such as `web.local`, because no other name can be a service's. */
export interface MdnsMessage {
  readonly id: number;
  readonly questions: readonly MdnsQuestion[];
  /** The names for which the message has an A record. */
  readonly answers: readonly { readonly name: string; readonly isGateway: boolean }[];
}

/** Returns undefined for a malformed message. Never throws. */
export function readMdns(bytes: Uint8Array): MdnsMessage | undefined {
  if (bytes.length < headerBytes || bytes.length > messageBytesMax) return undefined;
  try {
    return readMessage(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length));
  } catch {
    return undefined;
  }
}

/** Throws if the message is malformed or truncated. */
function readMessage(message: Buffer): MdnsMessage {
  const id = message.readUInt16BE(0);
  const questionCount = message.readUInt16BE(4);
  const questions: MdnsQuestion[] = [];
  let at = headerBytes;
  for (let index = 0; index < Math.min(questionCount, entriesMax); index++) {
    const name = shortNameAt(message, at);
    at = endOfName(message, at) + 4;
    const type = message.readUInt16BE(at - 4);
    const kind = message.readUInt16BE(at - 2);
    if (name !== null && (kind & ~unicastBit) === classInternet)
      questions.push({ name, type, isUnicast: kind >= unicastBit });
  }
  if (message.readUInt8(2) < 0x80) return { id, questions, answers: [] };
  return { id, questions: [], answers: questionCount > entriesMax ? [] : readAnswers(message, at) };
}

function readAnswers(message: Buffer, start: number): MdnsMessage['answers'] {
  const count = message.readUInt16BE(6) + message.readUInt16BE(8) + message.readUInt16BE(10);
  const names = new Set<string>();
  const marked = new Set<string>();
  let at = start;
  for (let index = 0; index < Math.min(count, entriesMax); index++) {
    const name = shortNameAt(message, at);
    // The name is followed by the type, class, TTL and data length.
    const fields = endOfName(message, at);
    const type = message.readUInt16BE(fields);
    const data = fields + 10;
    at = data + message.readUInt16BE(data - 2);
    if (at > message.length) throw new RangeError('truncated record');
    if (name === null) continue;
    if (type === recordTypes.A) names.add(name);
    const isMarker =
      type === recordTypes.TXT && at > data && labelAt(message, data) === gatewayMarker;
    if (isMarker) marked.add(name);
  }
  return [...names].map((name) => ({ name, isGateway: marked.has(name) }));
}

/** Returns the offset after a name, without following its compression pointer. */
function endOfName(message: Buffer, start: number): number {
  for (let at = start; ;) {
    const length = message.readUInt8(at);
    if (length === 0) return at + 1;
    if (length >= pointerByte) return at + 2;
    if (length > labelBytesMax) throw new RangeError('invalid label');
    at += length + 1;
  }
}

/** Returns a name in lower case, or null unless it has exactly two labels. */
function shortNameAt(message: Buffer, start: number): string | null {
  const offsets: number[] = [];
  let pointers = 0;
  for (let at = start; offsets.length <= 2;) {
    const length = message.readUInt8(at);
    if (length === 0) break;
    if (length >= pointerByte) {
      pointers += 1;
      if (pointers > pointerChainMax) throw new RangeError('too many compression pointers');
      at = message.readUInt16BE(at) & 0x3fff;
    } else {
      if (length > labelBytesMax) throw new RangeError('invalid label');
      offsets.push(at);
      at += length + 1;
    }
  }
  if (offsets.length !== 2) return null;
  return offsets.map((at) => labelAt(message, at).toLowerCase()).join('.');
}

/** Returns the string whose length byte is at this offset. */
function labelAt(message: Buffer, at: number): string {
  return message.toString('latin1', at + 1, at + 1 + message.readUInt8(at));
}

/** Encodes a query for all records of a name. */
export function mdnsQuery(name: string): Uint8Array {
  // dns-packet supports ANY, but its type declarations omit it.
  return encode({ type: 'query', id: 0, questions: [{ name, type: 'ANY' as RecordType }] });
}

/**
 * Encodes a response that gives one IPv4 address of the name and states that it has no IPv6 address.
 *
 * @param question the query, if it was a legacy unicast query, which the response must repeat
 */
export function mdnsResponse(
  name: string,
  address: string,
  question?: { readonly id: number; readonly type: number },
): Uint8Array {
  const additionals: Answer[] = [
    { name, ttl, type: 'TXT', data: gatewayMarker },
    // Without this record, clients would wait for an AAAA response (RFC 6762 §6.1).
    { name, ttl, type: 'NSEC', data: { nextDomain: name, rrtypes: ['A'] } },
  ];
  return encode({
    type: 'response',
    id: question?.id ?? 0,
    flags: AUTHORITATIVE_ANSWER,
    // dns-packet accepts any type number in this form, but its type declarations omit it.
    questions: question ? [{ name, type: `UNKNOWN_${question.type}` as RecordType }] : [],
    answers: [{ name, ttl, type: 'A', data: address }],
    additionals,
  });
}
