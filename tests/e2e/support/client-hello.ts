/** Encodes a TLS ClientHello, including ones that the runtime's own client would refuse to send. */

const versions = {
  TLSv1: 0x0301,
  'TLSv1.1': 0x0302,
  'TLSv1.2': 0x0303,
  'TLSv1.3': 0x0304,
} as const;

export interface Hello {
  readonly version: keyof typeof versions;
  /** IANA numbers of the cipher suites. */
  readonly suites: readonly number[];
  /** An X25519 public key, which TLS 1.3 requires. */
  readonly keyShare?: Uint8Array;
}

const words = (...values: readonly number[]) =>
  values.flatMap((value) => [value >> 8, value & 255]);
const sized = (bytes: readonly number[]) => [...words(bytes.length), ...bytes];
const extension = (type: number, data: readonly number[]) => [...words(type), ...sized(data)];

export function clientHello({ version, suites, keyShare }: Hello): Buffer {
  const x25519 = 0x001d;
  const extensions = [
    // Supported groups, point formats and signature algorithms.
    ...extension(10, sized(words(x25519, 0x0017))),
    ...extension(11, [1, 0]),
    ...extension(13, sized(words(0x0403, 0x0804, 0x0401))),
    ...(keyShare ? extension(43, [2, ...words(versions[version])]) : []),
    ...(keyShare ? extension(51, sized([...words(x25519), ...sized([...keyShare])])) : []),
  ];
  const body = [
    ...words(Math.min(versions[version], versions['TLSv1.2'])),
    // The client's random value, and an empty session id.
    ...Buffer.alloc(33),
    ...sized(words(...suites)),
    // No compression.
    ...[1, 0],
    ...sized(extensions),
  ];
  return Buffer.from([22, 3, 1, ...sized([1, 0, ...sized(body)])]);
}
