/** The authentication challenge of an image registry. */

/** Parses the parameters of a `WWW-Authenticate: Bearer realm="…",…` challenge. */
export function parseChallenge(header: string): Readonly<Record<string, string>> | undefined {
  if (!/^bearer /i.test(header)) return undefined;
  const found = [...header.matchAll(/\b(\w+)="([^"]*)"/g)];
  return Object.fromEntries(found.map(([, key = '', value = '']) => [key, value]));
}
