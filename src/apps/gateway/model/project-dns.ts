/** The DNS messages (RFC 1035) of a project's resolver. `mdns.ts` explains why dns-packet is not used. */

const headerBytes = 12;
const typeA = 1;
const typeAny = 255;
/** The address of a service never changes, but its names can. */
const ttlSeconds = 10;
/** This many records fit in a 512-byte response together with the longest name. */
const answersMax = 14;

export const responseCodes = { ok: 0, serverFailure: 2, noSuchName: 3 } as const;

export interface DnsQuery {
  /** In lower case, without a trailing dot. */
  readonly name: string;
  readonly type: number;
  /** The header and the question. */
  readonly bytes: Buffer;
}

/** Returns undefined unless the message is a standard query with one question. Never throws. */
export function readQuery(message: Buffer): DnsQuery | undefined {
  if (message.length < headerBytes) return undefined;
  if ((message.readUInt8(2) & 0xf8) !== 0 || message.readUInt16BE(4) !== 1) return undefined;
  const labels: string[] = [];
  let at = headerBytes;
  for (let length = message[at]; length !== 0; length = message[at]) {
    if (length === undefined || length > 63 || at + length > headerBytes + 253) return undefined;
    labels.push(message.toString('latin1', at + 1, at + 1 + length));
    at += 1 + length;
  }
  if (at + 5 > message.length) return undefined;
  const name = labels.join('.').toLowerCase();
  return { name, type: message.readUInt16BE(at + 1), bytes: message.subarray(0, at + 5) };
}

/** Encodes a response. It contains the IPv4 addresses only if the query is for that type of record. */
export function responseTo(
  query: DnsQuery,
  code: number,
  addresses: readonly string[] = [],
): Buffer {
  const answered = query.type === typeA || query.type === typeAny ? addresses : [];
  const answers = answered.slice(0, answersMax).map((address) => {
    // A pointer to the name in the question, then type, class, TTL and data length.
    const head = [0xc0, headerBytes, 0, typeA, 0, 1, 0, 0, 0, ttlSeconds, 0, 4];
    return Buffer.from([...head, ...address.split('.').map(Number)]);
  });
  const response = Buffer.concat([query.bytes, ...answers]);
  // An authoritative response with recursion available. It repeats the query's RD bit.
  response.writeUInt16BE(0x8480 | (query.bytes.readUInt16BE(2) & 0x100) | code, 2);
  response.writeUInt16BE(answers.length, 6);
  response.writeUInt32BE(0, 8);
  return response;
}
