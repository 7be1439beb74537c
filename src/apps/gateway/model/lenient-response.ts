/**
 * Repairs response heads that deviate from RFC 9112 in harmless ways. Only responses are repaired: a
 * replica can already send its clients any content, whereas a repaired request could be used for
 * request smuggling.
 */

/** The end of a response head. */
export interface HeadEnd {
  /** Offset after the last header line, without its line ending. */
  readonly textEnd: number;
  readonly bodyStart: number;
}

const cr = 13;
const lf = 10;

/**
 * Finds the first empty line, with lines that end in CRLF or in a bare LF (§2.2).
 * @param from The number of bytes that have already been searched.
 */
export function findHeadEnd(bytes: Buffer, from: number): HeadEnd | null {
  for (let at = bytes.indexOf(lf, Math.max(0, from - 2)); at >= 0; at = bytes.indexOf(lf, at + 1)) {
    const next = bytes[at + 1] === cr ? at + 2 : at + 1;
    if (bytes[next] === lf)
      return { textEnd: bytes[at - 1] === cr ? at - 1 : at, bodyStart: next + 1 };
  }
  return null;
}

const framingLine = /^(content-length|transfer-encoding):[ \t]*(.*)$/i;

/** Returns the head in strict form, as far as its meaning is unambiguous. */
export function repairResponseHead(text: string): string {
  const [statusLine = '', ...lines] = text
    // Obsolete line folding (§5.2).
    .replace(/\r?\n[ \t]+/g, ' ')
    .split(/\r?\n/);
  // Whitespace before the colon (§5.1).
  const fields = lines.map((line) => line.replace(/^([^\s:]+)[ \t]+:/, '$1:'));
  const valuesOf = (name: string) =>
    new Set(
      fields
        .flatMap((line) => {
          const [, found = '', value = ''] = framingLine.exec(line) ?? [];
          return found.toLowerCase() === name ? value.split(',') : [];
        })
        .map((value) => value.trim().toLowerCase()),
    );
  const encodings = [...valuesOf('transfer-encoding')].filter((value) => value !== 'identity');
  // Transfer-Encoding overrides Content-Length (§6.3). Equal lengths count as one (RFC 9110 §8.6).
  const framing =
    encodings.length > 0
      ? [`transfer-encoding: ${encodings.join()}`]
      : [...valuesOf('content-length')].map((value) => `content-length: ${value}`);
  return [statusLine, ...fields.filter((line) => !framingLine.test(line)), ...framing].join('\r\n');
}
