/** Adds and removes a CA certificate in the system trust store and in browsers' NSS databases. */

import type { X509Certificate } from 'node:crypto';
import { mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { homedir, tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseCertificates } from '../../client/trust.ts';
import { MusterError, succeeds } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { describeFailure, runProgram, userEnvironment } from '../../lib/system/programs.ts';
import type { Environment } from '../environment.ts';

/** The fields that identify a CA in a trust store. */
type StoredAuthority = Pick<AuthorityCertificate, 'storeName'> &
  Partial<Pick<AuthorityCertificate, 'pem'>>;

/** A store of trusted CA certificates on this machine. */
export interface TrustStore {
  /** Display name, such as `the system` or `Firefox`. */
  readonly name: string;
  /** The store's directory. */
  readonly directory: string;
  /** Whether changing the store requires root. */
  readonly needsRoot: boolean;
  /**
   * Whether the store contains the CA. If `pem` is given, the system store also compares the
   * content.
   */
  has(authority: StoredAuthority): Promise<boolean>;
  /** `add` and `remove` reject with a file system error, or with INTERNAL and the tool's stderr. */
  add(authority: AuthorityCertificate): Promise<void>;
  remove(authority: StoredAuthority): Promise<void>;
}

const timeoutMs = 120_000;

/** Runs a trust store tool and returns its stdout. Rejects with INTERNAL. */
async function runTool(program: string, args: readonly string[]): Promise<string> {
  try {
    return await runProgram(program, args, { timeoutMs, env: toolEnvironment() });
  } catch (error) {
    throw new MusterError('INTERNAL', `${program} failed`, {
      details: printable(describeFailure(error)),
      suggestion: 'run the command manually to see its full output',
      cause: error,
    });
  }
}

function toolEnvironment(): Record<string, string> {
  const { PATH = '', HOME = '' } = userEnvironment();
  return { PATH, HOME, LC_ALL: 'C' };
}

interface Layout {
  /** Directory for locally added CA certificates. */
  readonly directory: string;
  readonly extension: string;
  /** Commands that rebuild the system bundle after a change. */
  readonly add: readonly [program: string, ...args: readonly string[]];
  readonly remove: readonly [program: string, ...args: readonly string[]];
}

/**
 * In order: Debian, Ubuntu and Alpine; Fedora and RHEL; Arch; openSUSE. The first that exists is
 * used.
 */
const layouts: readonly Layout[] = [
  {
    directory: '/usr/local/share/ca-certificates',
    extension: 'crt',
    add: ['update-ca-certificates'],
    // Without `--fresh`, symlinks to the removed file remain.
    remove: ['update-ca-certificates', '--fresh'],
  },
  {
    directory: '/etc/pki/ca-trust/source/anchors',
    extension: 'pem',
    add: ['update-ca-trust', 'extract'],
    remove: ['update-ca-trust', 'extract'],
  },
  {
    directory: '/etc/ca-certificates/trust-source/anchors',
    extension: 'crt',
    add: ['update-ca-trust'],
    remove: ['update-ca-trust'],
  },
  {
    directory: '/etc/pki/trust/anchors',
    extension: 'pem',
    add: ['update-ca-certificates'],
    remove: ['update-ca-certificates', '--fresh'],
  },
];

const publicFileMode = 0o644;

/** Returns the system trust store, or undefined on an unknown distribution. */
export async function findSystemStore(): Promise<TrustStore | undefined> {
  for (const layout of layouts) {
    const found = await stat(layout.directory).catch(() => undefined);
    if (found?.isDirectory()) return systemStore(layout);
  }
  return undefined;
}

function systemStore({ directory, extension, add, remove }: Layout): TrustStore {
  const fileOf = ({ storeName }: StoredAuthority) => join(directory, `${storeName}.${extension}`);
  return {
    name: 'the system',
    directory,
    needsRoot: true,
    async has(authority) {
      const text = await readFile(fileOf(authority), 'utf8').catch(() => '');
      return text !== '' && text === (authority.pem ?? text);
    },
    async add(authority) {
      await writeFile(fileOf(authority), authority.pem, { mode: publicFileMode });
      const [program, ...args] = add;
      await runTool(program, args);
    },
    async remove(authority) {
      await rm(fileOf(authority), { force: true });
      const [program, ...args] = remove;
      await runTool(program, args);
    },
  };
}

/**
 * Chromium's NSS database directories, relative to the user's home. Chromium 146+ and Firefox 147+
 * use the XDG directories instead, unless the older directories exist.
 */
const chromiumDirectories = [
  '.pki/nssdb',
  'snap/chromium/current/.pki/nssdb',
  'snap/chromium/current/.local/share/pki/nssdb',
];
const firefoxDirectories = [
  '.mozilla/firefox',
  'snap/firefox/common/.mozilla/firefox',
  '.var/app/org.mozilla.firefox/.mozilla/firefox',
  '.var/app/org.mozilla.firefox/config/mozilla/firefox',
];
/** The certificate database in NSS's SQLite format. */
const storeFile = 'cert9.db';
const profilesMax = 32;

/** Finds the NSS databases of Firefox and Chromium, which do not use the system trust store. */
export async function findBrowserStores(env: Environment): Promise<readonly TrustStore[]> {
  const home = env['HOME'] || homedir();
  const data = env['XDG_DATA_HOME'] || '.local/share';
  const config = env['XDG_CONFIG_HOME'] || '.config';
  // `resolve` leaves an absolute path unchanged.
  const inHome = (directory: string) => resolve(home, directory);
  const chromium = [...chromiumDirectories, join(data, 'pki/nssdb')].map(inHome);
  const firefox = [...firefoxDirectories, join(config, 'mozilla/firefox')].map(inHome);
  const profiles = await Promise.all(firefox.map(directoriesIn));
  const found = [
    ...chromium.map((directory) => ['Chromium', directory] as const),
    ...profiles.flat().map((directory) => ['Firefox', directory] as const),
  ].slice(0, profilesMax);
  const stores = await Promise.all(
    found.map(async ([name, directory]) =>
      (await isStore(directory)) ? [nssStore(name, directory)] : [],
    ),
  );
  return stores.flat();
}

/** Whether certutil, which is needed to change NSS databases, is installed. */
export async function hasCertutil(): Promise<boolean> {
  // `certutil -H` exits with a non-zero code too, so only ENOENT means that it is missing.
  return await runTool('certutil', ['-H']).then(
    () => true,
    (error: unknown) => !String(error instanceof Error && error.cause).includes('ENOENT'),
  );
}

function nssStore(name: string, directory: string): TrustStore {
  const database = `sql:${directory}`;
  const call = (...args: readonly string[]) => runTool('certutil', [...args, '-d', database]);
  const has = async ({ storeName }: StoredAuthority) => await succeeds(call('-L', '-n', storeName));
  return {
    name,
    directory,
    needsRoot: false,
    has,
    add: async ({ pem, storeName }) => {
      const scratch = await mkdtemp(join(tmpdir(), 'muster-ca-'));
      try {
        const file = join(scratch, 'ca.pem');
        await writeFile(file, pem);
        // `C,,` trusts the CA for TLS servers only.
        await call('-A', '-t', 'C,,', '-n', storeName, '-i', file);
      } finally {
        await rm(scratch, { recursive: true });
      }
    },
    remove: async ({ storeName }) => void (await call('-D', '-n', storeName)),
  };
}

async function directoriesIn(directory: string): Promise<readonly string[]> {
  const entries = await readdir(directory, { withFileTypes: true }).catch(() => []);
  return entries.filter((entry) => entry.isDirectory()).map(({ name }) => join(directory, name));
}

async function isStore(directory: string): Promise<boolean> {
  const file = await stat(join(directory, storeFile)).catch(() => undefined);
  return file?.isFile() === true;
}

/** A parsed cluster CA certificate. */
export interface AuthorityCertificate {
  readonly pem: string;
  /** Common name, e.g. `Muster CA home`. Untrusted input: display it with `printable`. */
  readonly subject: string;
  /** SHA-256 of the DER encoding, in lower-case hex. */
  readonly fingerprint: string;
  readonly validFrom: Date;
  readonly validTo: Date;
  /** Name in trust stores. Derived only from the fingerprint, never from untrusted text. */
  readonly storeName: string;
}

/**
 * Parses a PEM text that must contain exactly one self-signed CA certificate.
 * @param where The source of the text, for error messages.
 * @throws INVALID_CONFIG if there is no certificate; INVALID_ARGUMENT if it is not a single CA.
 */
export function readAuthority(pem: string, where: string): AuthorityCertificate {
  const [certificate, ...others] = parseCertificates(pem, where);
  if (certificate === undefined || others.length > 0 || !isAuthority(certificate)) {
    throw new MusterError('INVALID_ARGUMENT', 'expected exactly one CA certificate', {
      details: where,
      suggestion: 'use the file that a node serves at /ca.pem',
    });
  }
  const fingerprint = certificate.fingerprint256.replaceAll(':', '').toLowerCase();
  return {
    pem: certificate.toString(),
    subject: /^CN=(.*)$/m.exec(certificate.subject)?.[1] ?? '',
    fingerprint,
    validFrom: new Date(certificate.validFrom),
    validTo: new Date(certificate.validTo),
    storeName: storeNameOf(fingerprint),
  };
}

/**
 * Returns a CA's name in trust stores.
 * @param fingerprint Lower-case hex.
 */
export function storeNameOf(fingerprint: string): string {
  return `muster-${fingerprint.slice(0, 16)}`;
}

function isAuthority(certificate: X509Certificate): boolean {
  return certificate.ca && certificate.checkIssued(certificate);
}

/** Formats a fingerprint as colon-separated upper-case hex pairs. */
export function fingerprintText(fingerprint: string): string {
  return (fingerprint.toUpperCase().match(/../g) ?? []).join(':');
}
