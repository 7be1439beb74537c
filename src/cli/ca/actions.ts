/** Handlers for `muster ca`: showing, rotating and trusting the cluster's certificate authority. */
import { text } from 'node:stream/consumers';
import type { CaView } from '../../cluster/membership/pki/api.ts';
import { caOverlapMsDefault } from '../../domain/cluster/ca-rotation.ts';
import { formatDuration } from '../../lib/duration.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import type { Removal } from '../install/system-service.ts';
import { readTextArgument, requireConfirmation } from '../prompt.ts';
import { columnsOf, fromNow, localTime, type View } from '../render/column.ts';
import {
  type AuthorityCertificate,
  findBrowserStores,
  findSystemStore,
  fingerprintText,
  hasCertutil,
  readAuthority,
  storeNameOf,
  type TrustStore,
} from './trust-store.ts';

interface SourceOptions {
  /** A PEM file, or `-` for stdin. If absent, the certificate is fetched from the node. */
  readonly file?: string;
}

export async function showAuthority(
  cli: Cli,
  _: readonly string[],
  { file, pem = false }: SourceOptions & { readonly pem?: boolean },
): Promise<void> {
  const authority = await findAuthority(cli, file);
  if (pem) return cli.out.write(authority.pem);
  const { stores } = await findStores(cli);
  const trusting = await storesWith(stores, authority, true);
  const rotation = file === undefined ? await fetchRotationStatus(cli) : null;
  const shown = {
    ...rotation,
    subject: authority.subject,
    fingerprint: authority.fingerprint,
    valid_from: authority.validFrom.toISOString(),
    valid_to: authority.validTo.toISOString(),
    trusted_by: trusting.map(({ name }) => name),
    pem: authority.pem,
  };
  await cli.showOne(authorityView, shown);
  if (cli.format === 'table') await noteTodo(cli, rotation);
}

interface ReplaceOptions {
  readonly overlap?: number;
  readonly compromised?: boolean;
  readonly yes?: boolean;
}

/** Rotates the CA. Returns 1 if the user declines. */
export async function replaceAuthority(
  cli: Cli,
  _: readonly string[],
  { overlap: overlapMs = caOverlapMsDefault, compromised = false, yes = false }: ReplaceOptions,
): Promise<number> {
  const client = await cli.client();
  const offline = (await client.all('GET /nodes')).filter(({ state }) => state !== 'online');
  const names = offline.map(({ name }) => printable(name)).join(', ');
  await cli.note((compromised ? compromisedPlan(names) : overlapPlan(names, overlapMs)).join('\n'));
  if (!yes && !(await requireConfirmation(cli, 'rotating the CA requires confirmation'))) return 1;
  const ca = await client.request(
    'POST /ca',
    compromised ? { compromised } : { overlap_ms: overlapMs },
  );
  await cli.note('The new CA is active. Follow the rotation with: muster ca show');
  await noteTodo(cli, ca);
  return 0;
}

async function noteTodo(cli: Cli, ca: CaView | null): Promise<void> {
  for (const line of ca?.next_steps ?? []) await cli.note(`- ${printable(line)}`);
}

function overlapPlan(offline: string, overlapMs: number): readonly string[] {
  const time = formatDuration(overlapMs);
  return [
    'A new CA will issue this cluster’s certificates. Running workloads are not interrupted.',
    `The old CA stays trusted for ${time}. Make browsers and clients trust the new CA before then.`,
    ...(offline === ''
      ? []
      : [`These nodes are offline and must reconnect within ${time}: ${offline}`]),
    'API keys keep working. Unused join codes are revoked.',
  ];
}

function compromisedPlan(offline: string): readonly string[] {
  return [
    'A new CA will issue this cluster’s certificates. The old CA is distrusted within two minutes.',
    'Workloads on connected nodes are not interrupted.',
    offline === ''
      ? 'All nodes are connected, so none has to join again.'
      : `These nodes are offline and MUST JOIN AGAIN: ${offline}`,
    'ALL API KEYS, LOGINS, SESSIONS AND PASSWORDS ARE REVOKED, including yours. You need root on the controller afterwards.',
    'The recovery key is replaced.',
    'Browsers must trust the new CA and drop the old one: `muster ca trust` does both.',
  ];
}

/** Stops trusting previous CAs. Returns 1 if the user declines. */
export async function retireAuthorities(
  cli: Cli,
  _: readonly string[],
  { yes = false }: { readonly yes?: boolean },
): Promise<number> {
  const { nodes_pending: behind, phase } = await cli.request('GET /ca');
  if (phase !== 'settled') {
    const names = behind.map(({ name }) => printable(name)).join(', ');
    await cli.note(
      names === ''
        ? 'All nodes use the new CA. Browsers and clients that trust only the old CA will show warnings.'
        : `These nodes still use the old CA and MUST JOIN AGAIN: ${names}`,
    );
    if (!yes && !(await requireConfirmation(cli, 'retiring the old CA requires confirmation')))
      return 1;
  }
  await cli.request('DELETE /ca/previous');
  await cli.note('Only the current CA is trusted now.');
  return 0;
}

interface TrustOptions extends SourceOptions {
  readonly remove?: boolean;
  readonly yes?: boolean;
}

/** Returns the CA rotation status, or null if the controller is unreachable. */
async function fetchRotationStatus(cli: Cli): Promise<CaView | null> {
  try {
    return await cli.request('GET /ca');
  } catch (error) {
    await cli.note(`cannot get the CA rotation status: ${toMusterError(error).message}`);
    return null;
  }
}

/** Adds the CA to this machine's trust stores, or removes it. Returns 1 if the user declines. */
export async function trustAuthority(
  cli: Cli,
  _: readonly string[],
  { file, remove = false, yes = false }: TrustOptions,
): Promise<number> {
  const authority = await findAuthority(cli, file);
  const { stores, advice } = await findStores(cli);
  const isRoot = process.getuid?.() === 0;
  const writable = stores.filter(({ needsRoot }) => isRoot || !needsRoot);
  const toChange = await storesWith(writable, authority, remove);
  const hints = [...advice, ...((isRoot ? undefined : rootAdvice(stores, remove)) ?? [])];
  if (toChange.length === 0 && writable.length === 0) throw noStore(hints);
  if (toChange.length > 0) {
    await cli.note(plan(authority, toChange, remove));
    if (!yes && !(await requireConfirmation(cli, 'changing trust stores requires confirmation')))
      return 1;
    for (const store of toChange) await (remove ? store.remove(authority) : store.add(authority));
  }
  const now = remove ? 'does not trust the CA' : 'trusts the CA';
  for (const { name, directory: place } of writable) await cli.note(`${name} ${now}: ${place}`);
  if (file === undefined && !remove) await removeRetiredCas(cli, writable);
  for (const hint of hints) await cli.note(hint);
  return 0;
}

/**
 * Returns a removal step for each trust store that contains the CA and that the user may change.
 */
export async function caTrustRemovals(cli: Cli, pem: string): Promise<readonly Removal[]> {
  const authority = readAuthority(pem, 'this node’s membership file');
  const { stores } = await findStores(cli);
  const isRoot = process.getuid?.() === 0;
  const trusting = await storesWith(stores, authority, true);
  return trusting
    .filter(({ needsRoot }) => isRoot || !needsRoot)
    .map((store) => ({
      description: `the cluster CA in the trust store of ${store.name}: ${store.directory}`,
      remove: () => store.remove(authority),
    }));
}

/**
 * Removes the cluster's retired CAs from the trust stores, because their keys may be compromised.
 */
async function removeRetiredCas(cli: Cli, stores: readonly TrustStore[]): Promise<void> {
  const previous = (await fetchRotationStatus(cli))?.previous.filter((ca) => !ca.is_trusted) ?? [];
  for (const { fingerprint } of previous) {
    const authority = { storeName: storeNameOf(fingerprint) };
    for (const store of stores) {
      if (!(await store.has(authority))) continue;
      await store.remove(authority);
      await cli.note(`${store.name} no longer trusts the previous CA: ${store.directory}`);
    }
  }
}

async function findAuthority(cli: Cli, file?: string): Promise<AuthorityCertificate> {
  if (file === undefined) {
    const pem = await (await cli.client()).caCertificate();
    return readAuthority(pem, 'the node’s /ca.pem');
  }
  if (file === '-') return readAuthority(await text(process.stdin), 'standard input');
  return readAuthority(await readTextArgument(file, 'the --file argument'), file);
}

/**
 * Finds the trust stores of this machine and user, with advice about those that cannot be changed.
 */
async function findStores(
  cli: Cli,
): Promise<{ readonly stores: readonly TrustStore[]; readonly advice: readonly string[] }> {
  const system = await findSystemStore();
  const browsers = await findBrowserStores(cli.env);
  const canChange = browsers.length > 0 && (await hasCertutil());
  const sudoUser = cli.env['SUDO_USER'];
  return {
    stores: [...(system ? [system] : []), ...(canChange ? browsers : [])],
    advice: [
      ...(browsers.length === 0 && process.getuid?.() !== 0
        ? [
            'No browser trust store found: start Firefox or Chromium once, then run this command again',
          ]
        : []),
      ...(canChange && browsers.some(({ name }) => name === 'Firefox')
        ? ['Restart Firefox for the change to take effect']
        : []),
      ...(browsers.length > 0 && !canChange
        ? ['Skipped browsers because certutil is not installed: apt-get install libnss3-tools']
        : []),
      ...(sudoUser && sudoUser !== 'root'
        ? [`To update the browsers of ${printable(sudoUser)}, run this command again without sudo`]
        : []),
    ],
  };
}

async function storesWith(
  stores: readonly TrustStore[],
  authority: AuthorityCertificate,
  containsCa: boolean,
): Promise<readonly TrustStore[]> {
  const have = await Promise.all(stores.map((store) => store.has(authority)));
  return stores.filter((_, index) => have[index] === containsCa);
}

function rootAdvice(stores: readonly TrustStore[], remove: boolean): readonly string[] | undefined {
  if (!stores.some(({ needsRoot }) => needsRoot)) return undefined;
  const flags = remove ? '--remove --yes' : '--yes';
  return [
    'To update the system trust store, run:',
    `  muster ca show --pem | sudo muster ca trust --file - ${flags}`,
  ];
}

function plan(
  { subject, fingerprint }: AuthorityCertificate,
  stores: readonly TrustStore[],
  remove: boolean,
): string {
  const places = stores.map(({ name, directory }) => `  ${name}: ${directory}`);
  return [
    `${printable(subject)}, SHA-256 ${fingerprintText(fingerprint)}`,
    `will ${remove ? 'no longer ' : ''}be trusted for TLS servers by:`,
    ...places,
  ].join('\n');
}

function noStore(hints: readonly string[]): MusterError {
  return new MusterError('UNAVAILABLE', 'no writable trust store found', {
    details: hints.join(' ') || 'found no supported system, Firefox or Chromium trust store',
    suggestion: 'export the CA with: muster ca show --pem > ca.pem; then import that file manually',
  });
}

/** The cluster's CA and the local trust stores that contain it. */
interface AuthorityView extends Partial<CaView> {
  readonly subject: string;
  /** SHA-256 of the DER encoding, in lower-case hex. */
  readonly fingerprint: string;
  readonly valid_from: string;
  readonly valid_to: string;
  /** Names of the trust stores. */
  readonly trusted_by: readonly string[];
  readonly pem: string;
}

/** Describes the rotation phase and any previous CAs that are still trusted. */
function phaseText({ phase, until, previous = [] }: AuthorityView): string {
  if (phase === undefined) return '-';
  if (phase === 'settled') return 'no rotation in progress';
  const others = previous.filter((ca) => ca.is_trusted).map((ca) => ca.fingerprint.slice(0, 16));
  const end = until ? ` until ${localTime(until)} (${fromNow(until)})` : '';
  return `${phase}: ${others.join(', ')}… also trusted${end}`;
}

function migratedText({ nodes_total: total, nodes_pending: behind }: AuthorityView): string {
  if (total === undefined || behind === undefined) return '-';
  const names = behind.map(({ name, state }) => `${printable(name)} (${state})`).join(', ');
  return `${total - behind.length} of ${total}${names === '' ? '' : `; pending: ${names}`}`;
}

const authorityView: View<AuthorityView> = {
  id: ({ fingerprint }) => fingerprint,
  columns: columnsOf<AuthorityView>({
    subject: {},
    fingerprint: { title: 'SHA-256', as: fingerprintText },
    valid_from: {},
    valid_to: { as: (end) => `${localTime(end)} (${fromNow(end)})` },
    trusted_by: {
      title: 'trusted locally by',
      value: (ca) => ca.trusted_by.join(', '),
      text: (ca) => ca.trusted_by.join(', ') || 'none; run: muster ca trust',
    },
    phase: { text: phaseText },
    nodes_pending: [
      {
        key: 'nodes_moved',
        title: 'nodes using this CA',
        value: (ca) => (ca.nodes_total ?? 0) - (ca.nodes_pending?.length ?? 0),
        text: migratedText,
      },
    ],
    next_steps: {
      value: (ca) => ca.next_steps?.join('; ') ?? null,
      text: ({ next_steps: steps = [] }) =>
        steps.length === 0 ? 'none' : `${steps.length}, see below`,
    },
  }),
};
