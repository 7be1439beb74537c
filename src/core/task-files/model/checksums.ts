/**
 * The checksums with which a client verifies a transfer. The controller computes both from the same bytes. A
 * client trusts the controller, so it only has to detect damage, which the CRC-32 does at a small fraction of
 * the cost. Nodes always use SHA-256, because they sign receipts and receive files from each other.
 */
export interface Checksums {
  /** In lower-case hexadecimal. */
  readonly sha256: string;
  readonly crc32: number;
}

/** The headers of a download, if the controller knows the file's CRC-32. That number is decimal. */
export const checksumHeaders = { sha256: 'muster-sha256', crc32: 'muster-crc32' } as const;

export function checksumsIn(headers: Readonly<Record<string, unknown>>): Checksums | undefined {
  const { [checksumHeaders.sha256]: sha256, [checksumHeaders.crc32]: crc32 } = headers;
  return typeof sha256 === 'string' && crc32 ? { sha256, crc32: Number(crc32) } : undefined;
}
