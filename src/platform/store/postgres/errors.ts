/** Translates the errors of PostgreSQL and its client library. */
import { type ErrorCode, MusterError } from '../../../lib/errors.ts';
import { describeAddress, type PostgresAddress } from '../model.ts';

type Meaning = readonly [code: ErrorCode, message: string, suggestion: string];

/**
 * Each pattern is matched against the SQLSTATE, the client's error code and the message, separated by
 * spaces. See https://www.postgresql.org/docs/current/errcodes-appendix.html. PgBouncer reports every
 * error as 08P01, so its errors are recognised by their messages.
 */
const meanings: readonly (readonly [RegExp, Meaning])[] = [
  [
    /^28|^08P01 .*(authentication failed|no such user)/,
    [
      'INVALID_CONFIG',
      'PostgreSQL rejected the login',
      'check the user name, the password (store_password_file) and pg_hba.conf on the server',
    ],
  ],
  [
    /^3D000|^08P01 .*no such database/,
    [
      'INVALID_CONFIG',
      'the PostgreSQL database does not exist',
      'check its name, or create it: createdb --owner USER DATABASE',
    ],
  ],
  [
    /^42501/,
    [
      'INVALID_CONFIG',
      'the PostgreSQL user lacks a privilege',
      'make the user the owner of the database',
    ],
  ],
  [
    /^53100/,
    ['STORAGE_FULL', 'the disk of the PostgreSQL server is full', 'free some space on the server'],
  ],
  [
    /^25006/,
    [
      'STORAGE_FULL',
      'the PostgreSQL database is read-only',
      'connect to the primary server, not to a replica',
    ],
  ],
  [
    /^ \S*(TLS|SSL|CERT|SIGNATURE|ISSUER)/,
    [
      'INVALID_CONFIG',
      'cannot establish a verified TLS connection to PostgreSQL',
      'enable TLS on the server and set sslrootcert in the URL to its CA; on a trusted network, set sslmode=disable',
    ],
  ],
  [
    /^(XX|22|23|42|3F)/,
    ['INTERNAL', 'a PostgreSQL statement failed', 'see the log of the database server'],
  ],
];

const unavailable: Meaning = [
  'UNAVAILABLE',
  'PostgreSQL is unavailable',
  'check the host and port in the store setting, and that the server is running',
];

/** The result never contains the password. It has no cause, because a cause is logged unfiltered. */
export function fromPostgresError(error: unknown, address: PostgresAddress): MusterError {
  if (error instanceof MusterError) return error;
  const field = (name: string) => {
    const value: unknown = error instanceof Error ? Reflect.get(error, name) : undefined;
    return typeof value === 'string' ? value : '';
  };
  const text = `${field('errno')} ${field('code')} ${field('message')}`;
  const [code, message, suggestion] =
    meanings.find(([pattern]) => pattern.test(text))?.[1] ?? unavailable;
  const reason = field('message') || field('code');
  const shown = address.password ? reason.replaceAll(address.password, '***') : reason;
  return new MusterError(code, message, {
    details: `${describeAddress(address)}: ${shown}`,
    suggestion,
  });
}
