import { text } from 'node:stream/consumers';
import type { Cli } from '../../../cli/cli.ts';
import { isWanted, readGiven } from '../../../cli/prompt.ts';
import { columnsOf, fromNow, localTime, type View } from '../../../cli/render/column.ts';
import type { Removal } from '../../../install/cli/system-service.ts';
import { formatDuration } from '../../../lib/duration.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { printable } from '../../../lib/printable.ts';
import type { CaView } from '../api.ts';
import { caOverlapMsDefault } from '../model/ca-rotation.ts';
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
  /** A PEM file, or `-` for stdin; absent: ask the node. */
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
  const standing = file === undefined ? await standingOf(cli) : null;
  const shown = {
    ...standing,
    subject: authority.subject,
    fingerprint: authority.fingerprint,
    valid_from: authority.validFrom.toISOString(),
    valid_to: authority.validTo.toISOString(),
    trusted_by: trusting.map(({ name }) => name),
    pem: authority.pem,
  };
  await cli.showOne(authorityView, shown);
  if (cli.format === 'table') await noteTodo(cli, standing);
}

interface ReplaceOptions {
  readonly overlap?: number;
  readonly compromised?: boolean;
  readonly yes?: boolean;
}

/** Has another CA sign from now on. Ends with 1 when the person does not want it. */
export async function replaceAuthority(
  cli: Cli,
  _: readonly string[],
  { overlap: overlapMs = caOverlapMsDefault, compromised = false, yes = false }: ReplaceOptions,
): Promise<number> {
  const client = await cli.client();
  const away = (await client.all('GET /nodes')).filter(({ state }) => state !== 'online');
  const names = away.map(({ name }) => printable(name)).join(', ');
  await cli.note((compromised ? stolenPlan(names) : overlapPlan(names, overlapMs)).join('\n'));
  if (!yes && !(await isWanted(cli, 'the CA of a cluster is replaced by people'))) return 1;
  const ca = await client.request(
    'POST /ca',
    compromised ? { compromised } : { overlap_ms: overlapMs },
  );
  await cli.note('A new CA signs. How it goes on: muster ca show');
  await noteTodo(cli, ca);
  return 0;
}

async function noteTodo(cli: Cli, ca: CaView | null): Promise<void> {
  for (const line of ca?.next_steps ?? []) await cli.note(`- ${printable(line)}`);
}

function overlapPlan(away: string, overlapMs: number): readonly string[] {
  const time = formatDuration(overlapMs);
  return [
    'A new CA will sign for this cluster. Nothing that runs is stopped.',
    `The old one stays trusted for ${time}: until then browsers and programs have to trust the new one.`,
    ...(away === '' ? [] : [`Not connected now, and to be started within ${time}: ${away}`]),
    'API keys keep working. Join codes that are open end.',
  ];
}

function stolenPlan(away: string): readonly string[] {
  return [
    'A new CA will sign for this cluster, and the old one will count for nothing, in two minutes at most.',
    'Nothing that runs is stopped on the nodes that are connected.',
    away === ''
      ? 'All nodes are connected: none has to join again.'
      : `Not connected now, and HAVE TO JOIN AGAIN: ${away}`,
    'API keys made until now no longer work from other machines.',
    'Browsers warn until they trust the new CA, and must forget the old one: `muster ca trust` does both.',
  ];
}

/** Ends the trust in earlier CAs. Ends with 1 when the person does not want it. */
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
        ? 'All nodes have moved on. Browsers and programs that know only the old CA will warn.'
        : `These have not moved on, and HAVE TO JOIN AGAIN: ${names}`,
    );
    if (!yes && !(await isWanted(cli, 'whom a cluster trusts is changed by people'))) return 1;
  }
  await cli.request('DELETE /ca/previous');
  await cli.note('Only the CA that signs now is trusted.');
  return 0;
}

interface TrustOptions extends SourceOptions {
  readonly remove?: boolean;
  readonly yes?: boolean;
}

/** How it stands with replacing the CA; null where no controller can be asked. */
async function standingOf(cli: Cli): Promise<CaView | null> {
  try {
    return await cli.request('GET /ca');
  } catch (error) {
    await cli.note(`whether it is being replaced is not known: ${toMusterError(error).message}`);
    return null;
  }
}

/** Makes this machine trust the CA, or no longer. Ends with 1 when the person does not want it. */
export async function trustAuthority(
  cli: Cli,
  _: readonly string[],
  { file, remove = false, yes = false }: TrustOptions,
): Promise<number> {
  const authority = await findAuthority(cli, file);
  const { stores, advice } = await findStores(cli);
  const isRoot = process.getuid?.() === 0;
  const ours = stores.filter(({ needsRoot }) => isRoot || !needsRoot);
  const toChange = await storesWith(ours, authority, remove);
  const hints = [...advice, ...((isRoot ? undefined : rootAdvice(stores, remove)) ?? [])];
  if (toChange.length === 0 && ours.length === 0) throw noStore(hints);
  if (toChange.length > 0) {
    await cli.note(plan(authority, toChange, remove));
    if (!yes && !(await isWanted(cli, 'whom this machine trusts is changed by people'))) return 1;
    for (const store of toChange) await (remove ? store.remove(authority) : store.add(authority));
  }
  const now = remove ? 'does not trust it (any more)' : 'trusts it';
  for (const { name, place } of ours) await cli.note(`${name} ${now}: ${place}`);
  if (file === undefined && !remove) await forgetFormer(cli, ours);
  for (const hint of hints) await cli.note(hint);
  return 0;
}

/** Where this machine trusts the CA, as far as the person may change that. */
export async function trustIn(cli: Cli, pem: string): Promise<readonly Removal[]> {
  const authority = readAuthority(pem, 'the membership of this node');
  const { stores } = await findStores(cli);
  const isRoot = process.getuid?.() === 0;
  const trusting = await storesWith(stores, authority, true);
  return trusting
    .filter(({ needsRoot }) => isRoot || !needsRoot)
    .map((store) => ({
      what: `the CA of the cluster, trusted by ${store.name}: ${store.place}`,
      remove: () => store.remove(authority),
    }));
}

/** CAs of this cluster that count for nothing any more must not count here: a key may have been stolen. */
async function forgetFormer(cli: Cli, stores: readonly TrustStore[]): Promise<void> {
  const previous = (await standingOf(cli))?.previous.filter((ca) => !ca.is_trusted) ?? [];
  for (const { fingerprint } of previous) {
    const authority = { storeName: storeNameOf(fingerprint) };
    for (const store of stores) {
      if (!(await store.has(authority))) continue;
      await store.remove(authority);
      await cli.note(`${store.name} does not trust the CA before it any more: ${store.place}`);
    }
  }
}

async function findAuthority(cli: Cli, file?: string): Promise<AuthorityCertificate> {
  if (file === undefined) {
    const pem = await (await cli.client()).caCertificate();
    return readAuthority(pem, 'what the node serves at /ca.pem');
  }
  if (file === '-') return readAuthority(await text(process.stdin), 'standard input');
  return readAuthority(String(await readGiven(file, '--file: the file')), file);
}

/** The stores of this machine and person, and what to know about those that are out of reach. */
async function findStores(
  cli: Cli,
): Promise<{ readonly stores: readonly TrustStore[]; readonly advice: readonly string[] }> {
  const system = await findSystemStore();
  const browsers = await findBrowserStores(cli.env);
  const canChange = browsers.length > 0 && (await hasCertutil());
  const person = cli.env['SUDO_USER'];
  return {
    stores: [...(system ? [system] : []), ...(canChange ? browsers : [])],
    advice: [
      ...(browsers.length === 0 && process.getuid?.() !== 0
        ? ['Firefox and Chromium have a store once they have been started: repeat it then']
        : []),
      ...(canChange && browsers.some(({ name }) => name === 'Firefox')
        ? ['A Firefox that is running takes notice when it is started again']
        : []),
      ...(browsers.length > 0 && !canChange
        ? ['Browsers are left out, certutil is not installed: apt-get install libnss3-tools']
        : []),
      ...(person && person !== 'root'
        ? [`The browsers of ${printable(person)} have stores of their own: repeat it without sudo`]
        : []),
    ],
  };
}

async function storesWith(
  stores: readonly TrustStore[],
  authority: AuthorityCertificate,
  wanted: boolean,
): Promise<readonly TrustStore[]> {
  const have = await Promise.all(stores.map((store) => store.has(authority)));
  return stores.filter((_, index) => have[index] === wanted);
}

function rootAdvice(stores: readonly TrustStore[], remove: boolean): readonly string[] | undefined {
  if (!stores.some(({ needsRoot }) => needsRoot)) return undefined;
  const flags = remove ? '--remove --yes' : '--yes';
  return [
    'For all programs of this machine, as root:',
    `  muster ca show --pem | sudo muster ca trust --file - ${flags}`,
  ];
}

function plan(
  { subject, fingerprint }: AuthorityCertificate,
  stores: readonly TrustStore[],
  remove: boolean,
): string {
  const places = stores.map(({ name, place }) => `  ${name}: ${place}`);
  return [
    `${printable(subject)}, SHA-256 ${fingerprintText(fingerprint)}`,
    `will ${remove ? 'no longer ' : ''}be trusted for websites by:`,
    ...places,
  ].join('\n');
}

function noStore(hints: readonly string[]): MusterError {
  return new MusterError('UNAVAILABLE', 'there is no store of certificates here to change', {
    details: hints.join(' ') || 'neither that of a known system, nor one of Firefox or Chromium',
    suggestion:
      'save it with: muster ca show --pem > ca.pem; and give that file to what is to trust it',
  });
}

/** The CA of a cluster, and what of this machine trusts it. */
interface AuthorityView extends Partial<CaView> {
  readonly subject: string;
  /** SHA-256 of its DER, lower-case hex. */
  readonly fingerprint: string;
  readonly valid_from: string;
  readonly valid_to: string;
  /** Names of stores. */
  readonly trusted_by: readonly string[];
  readonly pem: string;
}

/** How it stands with the CAs before. */
function phaseText({ phase, until, previous = [] }: AuthorityView): string {
  if (phase === undefined) return '-';
  if (phase === 'settled') return 'no other is trusted';
  const others = previous.filter((ca) => ca.is_trusted).map((ca) => ca.fingerprint.slice(0, 16));
  const end = until ? ` until ${localTime(until)} (${fromNow(until)})` : '';
  return `${phase}: ${others.join(', ')}… also trusted${end}`;
}

function moved({ nodes_total: total, nodes_pending: behind }: AuthorityView): string {
  if (total === undefined || behind === undefined) return '-';
  const names = behind.map(({ name, state }) => `${printable(name)} (${state})`).join(', ');
  return `${total - behind.length} of ${total}${names === '' ? '' : `; not yet: ${names}`}`;
}

const authorityView: View<AuthorityView> = {
  id: ({ fingerprint }) => fingerprint,
  columns: columnsOf<AuthorityView>({
    subject: {},
    fingerprint: { title: 'SHA-256', as: fingerprintText },
    valid_from: {},
    valid_to: { as: (end) => `${localTime(end)} (${fromNow(end)})` },
    trusted_by: {
      title: 'trusted here by',
      value: (ca) => ca.trusted_by.join(', '),
      text: (ca) => ca.trusted_by.join(', ') || 'nothing yet: muster ca trust',
    },
    phase: { text: phaseText },
    nodes_pending: [
      {
        key: 'nodes_moved',
        title: 'nodes that use it',
        value: (ca) => (ca.nodes_total ?? 0) - (ca.nodes_pending?.length ?? 0),
        text: moved,
      },
    ],
    next_steps: {
      title: 'to do',
      value: (ca) => ca.next_steps?.join('; ') ?? null,
      text: ({ next_steps = [] }) =>
        next_steps.length === 0 ? 'nothing' : `${next_steps.length}, see below`,
    },
  }),
};
