/** The multicast DNS messages (RFC 6762) that the gateway reads and sends, encoded with dns-packet. */
import {
  type Answer,
  AUTHORITATIVE_ANSWER,
  type DecodedPacket,
  decode,
  encode,
  type RecordType,
} from 'dns-packet';

const headerBytes = 12;
/** Maximum size of an mDNS message (RFC 6762 §17). */
const messageBytesMax = 9000;
/** At most this many questions, and this many records, of a message are decoded. */
const entriesMax = 64;
/**
 * Maximum length of a chain of DNS name compression pointers. Real encoders point at labels, not at
 * other pointers, so their chains have length 1.
 */
const pointerChainMax = 16;
/** Gateways add this TXT record to their responses, to distinguish them from a host that owns the name. */
const gatewayMarker = 'muster';
/**
 * The TTL of the records. It is short, so that clients soon stop using the address of a node that
 * has failed.
 */
const ttlSeconds = 60;
/** The TTL in responses to legacy unicast queries (RFC 6762 §6.7). */
const legacyTtlSeconds = 10;
/** dns-packet's name for class IN with the unicast-response bit set (RFC 6762 §5.4). */
const unicastClass = 'UNKNOWN_32769';

export interface MdnsQuestion {
  /** In lower case, without a trailing dot. */
  readonly name: string;
  readonly type: RecordType;
  /** The sender requests a unicast response. */
  readonly isUnicast: boolean;
}

export interface MdnsMessage {
  readonly id: number;
  readonly questions: readonly MdnsQuestion[];
  /** The names for which the message has an A record. */
  readonly answers: readonly { readonly name: string; readonly isGateway: boolean }[];
}

/** Returns undefined for a malformed message. Never throws. */
export function readMdns(bytes: Uint8Array): MdnsMessage | undefined {
  const packet = decodeBounded(bytes);
  if (packet === undefined) return undefined;
  const { id = 0, questions = [], answers = [], authorities = [], additionals = [] } = packet;
  if (packet.type === 'query') {
    const supported = questions.flatMap(({ name, type, class: kind }) => {
      const isUnicast = String(kind) === unicastClass;
      return isUnicast || kind === 'IN' ? [{ name: name.toLowerCase(), type, isUnicast }] : [];
    });
    return { id, questions: supported, answers: [] };
  }
  const names = new Set<string>();
  const marked = new Set<string>();
  for (const record of [...answers, ...authorities, ...additionals]) {
    const name = record.name.toLowerCase();
    if (record.type === 'A') names.add(name);
    if (record.type === 'TXT' && String([record.data].flat()[0]) === gatewayMarker)
      marked.add(name);
  }
  return {
    id,
    questions: [],
    answers: [...names].map((name) => ({ name, isGateway: marked.has(name) })),
  };
}

/**
 * Decodes a message in linear time. On its own, dns-packet takes quadratic time for a message in which many
 * names refer to one long chain of compression pointers.
 */
function decodeBounded(bytes: Uint8Array): DecodedPacket | undefined {
  if (bytes.length < headerBytes || bytes.length > messageBytesMax) return undefined;
  const message = Buffer.from(bytes);
  if (hasLongPointerChain(message)) return undefined;
  // Limit how many entries dns-packet decodes, by lowering the counts in the header of this copy.
  // The records of a query are not needed, so their counts become 0.
  const questions = message.readUInt16BE(4);
  const isResponse = message.readUInt8(2) >= 0x80;
  let recordsLeft = isResponse && questions <= entriesMax ? entriesMax : 0;
  message.writeUInt16BE(Math.min(questions, entriesMax), 4);
  for (const offset of [6, 8, 10]) {
    const count = Math.min(message.readUInt16BE(offset), recordsLeft);
    message.writeUInt16BE(count, offset);
    recordsLeft -= count;
  }
  try {
    return decode(message);
  } catch {
    return undefined;
  }
}

/**
 * Returns whether the message has a chain of compression pointers longer than `pointerChainMax`. It
 * tests every offset instead of parsing the message, which is safe because other data does not form
 * long chains by chance.
 */
function hasLongPointerChain(message: Buffer): boolean {
  const lengths = new Uint8Array(message.length);
  for (let at = 0; at + 1 < message.length; at++) {
    const target = message.readUInt16BE(at) - 0xc000;
    if (target < 0 || target >= at) continue;
    const length = (lengths[target] ?? 0) + 1;
    if (length > pointerChainMax) return true;
    lengths[at] = length;
  }
  return false;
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
  question?: { readonly id: number; readonly type: RecordType },
): Uint8Array {
  const ttl = question ? legacyTtlSeconds : ttlSeconds;
  const additionals: Answer[] = [
    { name, ttl, type: 'TXT', data: gatewayMarker },
    // Without this record, clients would wait for an AAAA response (RFC 6762 §6.1).
    { name, ttl, type: 'NSEC', data: { nextDomain: name, rrtypes: ['A'] } },
  ];
  return encode({
    type: 'response',
    id: question?.id ?? 0,
    flags: AUTHORITATIVE_ANSWER,
    questions: question ? [{ name, type: question.type }] : [],
    answers: [{ name, ttl, type: 'A', data: address }],
    additionals,
  });
}
