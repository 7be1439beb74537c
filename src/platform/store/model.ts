/** Parses the PostgreSQL URL in the `store` setting. */
import { MusterError } from '../../lib/errors.ts';

/** The values of libpq's `sslmode`, except the two that silently fall back to plain text. */
const sslModes = ['disable', 'require', 'verify-ca', 'verify-full'] as const;
const parameters = ['sslmode', 'sslrootcert'];

export interface PostgresAddress {
  /** A host name, or an IP address without brackets. */
  readonly host: string;
  readonly port: number;
  readonly database: string;
  readonly user: string;
  readonly password: string | null;
  readonly sslMode: (typeof sslModes)[number];
  /** Path of the CA certificates that verify the server. Null selects the default CAs. */
  readonly sslRootCert: string | null;
}

export function isPostgresUrl(setting: string): boolean {
  return /^postgres(ql)?:/i.test(setting);
}

/** Throws INVALID_CONFIG. Errors quote no part of the URL, because any part may be a misplaced password. */
export function parsePostgresUrl(text: string): PostgresAddress {
  const url = isPostgresUrl(text) ? URL.parse(text) : null;
  if (url === null || url.hostname === '' || url.hash !== '') throw invalidUrl('it is malformed');
  if (url.username === '') throw invalidUrl('it has no user name');
  if (!/^\/[^/@]+$/.test(url.pathname)) throw invalidUrl('its path must be a database name');
  if (url.port === '0') throw invalidUrl('its port must be 1 to 65535');
  const host = url.hostname.replace(/^\[(.*)\]$/, '$1');
  if (!/^[\w.:-]+$/.test(host)) throw invalidUrl('its host must be one host name or IP address');
  return {
    host,
    port: Number(url.port || 5432),
    database: decoded(url.pathname.slice(1)),
    user: decoded(url.username),
    password: url.password === '' ? null : decoded(url.password),
    ...tlsOf(url.searchParams, host),
  };
}

/** Describes the database for messages, without the password. */
export function describeAddress({ user, host, port, database }: PostgresAddress): string {
  return `postgres://${user}@${host.includes(':') ? `[${host}]` : host}:${port}/${database}`;
}

function tlsOf(query: URLSearchParams, host: string) {
  if (![...query.keys()].every((name) => parameters.includes(name)))
    throw invalidUrl(`the only supported parameters are ${parameters.join(' and ')}`);
  const sslRootCert = query.get('sslrootcert');
  const isLoopback = /^(localhost|127(\.\d+){3}|::1)$/.test(host);
  const defaultMode = isLoopback && sslRootCert === null ? 'disable' : 'verify-full';
  const sslMode = sslModes.find((mode) => mode === (query.get('sslmode') ?? defaultMode));
  if (sslMode === undefined) throw invalidUrl(`sslmode must be one of ${sslModes.join(', ')}`);
  if (sslRootCert !== null && !sslRootCert.startsWith('/'))
    throw invalidUrl('sslrootcert must be an absolute path');
  if (sslRootCert !== null && !sslMode.startsWith('verify'))
    throw invalidUrl('sslrootcert requires sslmode verify-ca or verify-full');
  return { sslMode, sslRootCert };
}

function decoded(part: string): string {
  try {
    const text = decodeURIComponent(part);
    if (!text.includes('\0')) return text;
  } catch {
    // Reported below.
  }
  throw invalidUrl('it has an invalid percent-encoded character');
}

function invalidUrl(problem: string): MusterError {
  return new MusterError('INVALID_CONFIG', `the PostgreSQL URL is not valid: ${problem}`, {
    suggestion: 'use postgres://USER@HOST[:PORT]/DATABASE, and percent-encode special characters',
  });
}
