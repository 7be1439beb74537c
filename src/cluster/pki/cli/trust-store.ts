import { execFile } from 'node:child_process';
import type { X509Certificate } from 'node:crypto';
import { mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { homedir, tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import type { Environment } from '../../../cli/environment.ts';
import { parseCertificates } from '../../../client/trust.ts';
import { MusterError, succeeds } from '../../../lib/errors.ts';
import { printable } from '../../../lib/printable.ts';

/** What it takes to find a CA in a store. */
type StoredAuthority = Pick<AuthorityCertificate, 'storeName'> &
  Partial<Pick<AuthorityCertificate, 'pem'>>;

/** A store of certificates that programs of this machine trust. */
export interface TrustStore {
  /** For people: `the system`, `Firefox`. */
  readonly name: string;
  /** The folder that is changed. */
  readonly place: string;
  /** Only root may change it. */
  readonly needsRoot: boolean;
  /** With the certificate: exactly this one. */
  has(authority: StoredAuthority): Promise<boolean>;
  /** Both reject with INTERNAL, with what the tool of the store said, or as files do. */
  add(authority: AuthorityCertificate): Promise<void>;
  remove(authority: StoredAuthority): Promise<void>;
}

const run = promisify(execFile);
const timeoutMs = 120_000;
const saidLengthMax = 500;

/** Runs a tool of a store to its end. Rejects with INTERNAL. */
async function runTool(program: string, args: readonly string[]): Promise<string> {
  try {
    return (await run(program, args, { timeout: timeoutMs, env: toolEnvironment() })).stdout;
  } catch (error) {
    const said = error instanceof Error && 'stderr' in error ? String(error.stderr) : '';
    throw new MusterError('INTERNAL', `${program} has failed`, {
      details: printable(said.trim().slice(-saidLengthMax) || String(error)),
      suggestion: 'run it by hand to see more',
      cause: error,
    });
  }
}

/** They stand in folders that are not on everybody's PATH. */
function toolEnvironment(): Record<string, string> {
  const { PATH = '', HOME = '' } = process.env;
  return { PATH: `${PATH}:/usr/sbin:/sbin`, HOME, LC_ALL: 'C' };
}

interface Layout {
  /** Where administrators put certificates to trust. */
  readonly directory: string;
  readonly extension: string;
  /** What then makes all programs see them. */
  readonly add: readonly [program: string, ...args: readonly string[]];
  readonly remove: readonly [program: string, ...args: readonly string[]];
}

/** Debian, Ubuntu and Alpine; Fedora and its kin; Arch; openSUSE. The first whose folder is there counts. */
const layouts: readonly Layout[] = [
  {
    directory: '/usr/local/share/ca-certificates',
    extension: 'crt',
    add: ['update-ca-certificates'],
    // Without it the links to a file that is gone stay.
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

/** The store of this system, if it is one of the known kinds. */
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
    place: directory,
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
 * Below a home. Chromium since 146 and Firefox since 147 have them in the XDG folders, unless the older
 * ones are there.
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
/** The file of such a store, in the form of the last fifteen years. */
const storeFile = 'cert9.db';
const profilesMax = 32;

/** The stores of Firefox and Chromium that are there: both have NSS's, and do not ask the system. */
export async function findBrowserStores(env: Environment): Promise<readonly TrustStore[]> {
  const home = env['HOME'] || homedir();
  const data = env['XDG_DATA_HOME'] || '.local/share';
  const config = env['XDG_CONFIG_HOME'] || '.config';
  // An absolute path stays as it is.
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

/** Without it the stores of browsers cannot be changed. */
export async function hasCertutil(): Promise<boolean> {
  // To show its help counts as a failure, too, but not as this one.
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
    place: directory,
    needsRoot: false,
    has,
    add: async ({ pem, storeName }) => {
      const scratch = await mkdtemp(join(tmpdir(), 'muster-ca-'));
      try {
        const file = join(scratch, 'ca.pem');
        await writeFile(file, pem);
        // C: a CA that is trusted for servers, and for nothing else.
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

/** The certificate of a cluster's CA, as people and stores of certificates know it. */
export interface AuthorityCertificate {
  readonly pem: string;
  /** Its common name, e.g. `Muster CA home`. Made elsewhere: show it with `printable`. */
  readonly subject: string;
  /** SHA-256 of its DER, lower-case hex. */
  readonly fingerprint: string;
  readonly validFrom: Date;
  readonly validTo: Date;
  /** In stores: made of the fingerprint alone, never of what somebody else wrote. */
  readonly storeName: string;
}

/**
 * @param where the text comes from, for people
 * @throws INVALID_CONFIG (no certificate), INVALID_ARGUMENT (not that of one CA)
 */
export function readAuthority(pem: string, where: string): AuthorityCertificate {
  const [certificate, ...others] = parseCertificates(pem, where);
  if (certificate === undefined || others.length > 0 || !isAuthority(certificate)) {
    throw new MusterError('INVALID_ARGUMENT', 'this is not the certificate of one CA', {
      details: where,
      suggestion: 'give the file that a node serves at /ca.pem',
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

/** @param fingerprint lower-case hex */
export function storeNameOf(fingerprint: string): string {
  return `muster-${fingerprint.slice(0, 16)}`;
}

function isAuthority(certificate: X509Certificate): boolean {
  return certificate.ca && certificate.checkIssued(certificate);
}

/** As people compare it: pairs of digits. */
export function fingerprintText(fingerprint: string): string {
  return (fingerprint.toUpperCase().match(/../g) ?? []).join(':');
}
