/** Submits every choice of the console's forms, and checks that the controller understands each request. */
import assert from 'node:assert/strict';
import { chmod, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, type TestContext, test } from 'node:test';
import type { Locator, Request } from 'playwright-core';
import { testCertificates } from '../../src/apps/gateway/testing/gateways.ts';
import { connect } from '../../src/client/connect.ts';
import { nodeSocketPath } from '../../src/lib/data-directory.ts';
import { testSmtpServer } from '../../src/observability/alerts/testing/smtp-server.ts';
import { testWebhook } from '../../src/observability/alerts/testing/webhook.ts';
import { until } from '../support/until.ts';
import { type MusterHome, startMuster } from './muster-home.ts';
import { nextFrame } from './page-checks.ts';
import { openConsole } from './test-browser.ts';

const { muster: first, page, pageErrors } = await openConsole('127.0.6.61');
const { muster } = first;
const [{ name: node }] = JSON.parse(await muster('nodes', 'list', '--format', 'json'));
const second = await startMuster('127.0.6.63', '127.0.6.61', { MUSTER_NAME: 'second' });
after(() => second.stop());
await until('the node is approved', () => muster('nodes', 'approve', 'second', '--yes'));
await second.started();
const client = await connect({ socketPath: nodeSocketPath(first.home) });
after(() => client.close());

const directory = await mkdtemp(join(tmpdir(), 'muster-forms-'));
after(() => rm(directory, { recursive: true }));
await chmod(directory, 0o755);
const archive = join(directory, 'empty.tar');
await writeFile(archive, new Uint8Array(1024));
const compose = '{name: shop, services: {app: {command: sleep 1000}, job: {command: sleep 1000}}}';
await writeFile(join(directory, 'compose.yaml'), compose);
await muster('deploy', '--file', join(directory, 'compose.yaml'), '--detach');
await muster('deploy', 'web', '--detach', '--port', 'http', '--', 'sleep', '1000');
await muster('users', 'invite', 'ben');
await muster('volumes', 'create', 'data', '--on', node);
const detach = async (...words: string[]) =>
  (await muster('run', '--detach', '--on', node, ...words)).trim();
const task = await detach('--timeout', '1h', '--cpus', '0.1', '--', 'sleep', '3000');
const array = await detach('--array', '1-2', '--', 'true');
const { certificatePem, keyPem } = await (await testCertificates()).certificateFor('home');
const pemFiles = { Certificate: join(directory, 'cert'), 'Private key': join(directory, 'key') };
await writeFile(pemFiles.Certificate, certificatePem);
await writeFile(pemFiles['Private key'], keyPem);

interface FormCase {
  readonly path: string;
  /** Creates what the form needs, before each submission. */
  readonly prepare?: () => Promise<unknown>;
  /** The button or list that opens the dialog. Without it, the page itself has the form. */
  readonly button?: string;
  /** The button of an earlier step, which is submitted without a choice. */
  readonly previous?: string;
  /** The button of a later step, which each choice must reach. */
  readonly next?: string;
  /** If set, the cluster's state must not prevent the work. An operation must also succeed. */
  readonly mustSucceed?: boolean;
  /** The text of the table row that has the button. */
  readonly row?: string;
  /** By label. Every other required field gets a new name. */
  readonly values?: Readonly<Record<string, string>>;
  /** By the label of a choice, the values that it needs. */
  readonly valuesWith?: Readonly<Record<string, Readonly<Record<string, string>>>>;
}

const password = 'a long password';
const repository = { 'Password to save': password, 'Repeat the password': password };
// A destination can be chosen only once, so the choice of a password must exist from the start.
await writeFile(join(directory, 'password'), password);
await muster('secrets', 'create', 'RESTIC_PASSWORD', join(directory, 'password'));
const localDestination = '/mnt/usb/backups';
const existing = join(directory, 'backups');
await muster('volumes', 'create', 'saved', '--on', node);
await muster(
  'backup',
  'saved',
  '--to',
  `${node}:${existing}`,
  '--password-secret',
  'RESTIC_PASSWORD',
);

const restore = { next: 'Restore', mustSucceed: true };

async function deployWiki(): Promise<void> {
  const file = join(directory, 'wiki.yaml');
  const services = '{app: {command: sleep 1000, volumes: ["pages:/pages"]}}';
  await writeFile(file, `{name: wiki, services: ${services}, volumes: {pages: {}}}`);
  await muster('deploy', '--file', file);
}

/** Nothing listens at the address of this registry. */
const deployImage = () =>
  muster('deploy', 'pinned', '-r', '0', '--queue-if-unsatisfiable', '--image', '127.0.6.9:1/app:1');

async function fireAlert(): Promise<void> {
  await client.request('POST /alerts/rules/:name', {
    name: 'tasks_failed',
    threshold: 0,
    hold_ms: 0,
  });
  await detach('--', 'false');
}

async function promotionStates(): Promise<readonly string[]> {
  const operations = await client.request('GET /data-operations', {});
  return operations.filter(({ kind }) => kind === 'promotion').map(({ state }) => state);
}

const untilCopied = () =>
  until('the volume has a copy', async () => {
    if ((await promotionStates()).includes('running')) return false;
    const [replication] = await client.request('GET /replications', {});
    return replication?.state === 'ok';
  });

const joining: MusterHome[] = [];
after(() => Promise.all(joining.map((it) => it.stop())));

async function requestJoin(): Promise<void> {
  const name = `joining-${joining.length}`;
  const bind = `127.0.6.${65 + joining.length}`;
  joining.push(await startMuster(bind, '127.0.6.61', { MUSTER_NAME: name }));
}

/** A later form can use what an earlier one has created. */
const forms: readonly FormCase[] = [
  { path: '/settings/users', button: 'Add user', values: { Password: password } },
  { path: '/settings/users', button: 'Invite user' },
  { path: '/settings/users', button: '× 1', row: 'new-' },
  {
    path: '/settings/users',
    button: 'Link…',
    row: 'new-',
    values: { 'Account on the controller': 'daemon' },
  },
  {
    path: '/settings/users',
    button: 'Set password…',
    row: 'new-',
    values: { 'New password': password },
    mustSucceed: true,
  },
  { path: '/settings/users', button: 'Role of new-', mustSucceed: true },
  { path: '/settings/users', button: 'Remove…', row: 'new-' },
  { path: '/settings/keys', button: 'Create API key' },
  { path: '/settings/keys', button: 'Rate limit…', row: 'new-' },
  { path: '/settings/join', button: 'Create join code' },
  {
    path: '/alerts',
    prepare: fireAlert,
    button: 'Acknowledge…',
    values: { 'Note (optional)': 'known' },
    mustSucceed: true,
  },
  { path: '/alerts', button: 'Create silence…' },
  { path: '/alerts', button: 'Add channel…', values: { Command: '/bin/true' } },
  { path: '/alerts', button: 'Edit…' },
  { path: '/policies', button: 'Set price…', values: { Price: '0.5' } },
  { path: '/schedules', button: 'Create schedule…' },
  { path: '/schedules', button: 'Edit…' },
  { path: '/schedules', button: 'Grants…' },
  { path: '/secrets', button: 'Set secret…' },
  { path: '/secrets', button: 'Grants…' },
  { path: '/memory', button: 'Allocate…', values: { Size: '1m' } },
  {
    path: '/shares',
    button: 'Share directory…',
    values: { Directory: directory },
    valuesWith: { 'Let tasks write': { Directory: await mkdtemp(join(directory, 'writable-')) } },
  },
  { path: '/shares', button: 'Grants…' },
  { path: '/tasks/new', valuesWith: { 'Launch with MPI': { 'Number of nodes': '2' } } },
  {
    path: `/tasks/${task}`,
    button: 'Extend timeout…',
    values: { 'New timeout': '2h' },
    mustSucceed: true,
  },
  { path: `/tasks/${task}`, button: 'Grants…', mustSucceed: true },
  { path: `/arrays/${array}`, button: 'Grants…', mustSucceed: true },
  { path: '/services', button: 'Upload certificate…', values: pemFiles, mustSucceed: true },
  { path: '/services', prepare: deployImage, button: 'Schedule…', mustSucceed: true },
  { path: '/services/_new', values: { Replicas: '0' } },
  { path: '/services/web?tab=gateway' },
  { path: '/services/web?tab=change' },
  { path: '/services/web', button: 'Grants…' },
  { path: '/projects/shop?tab=edit' },
  { path: '/projects/shop', button: 'Run a command…' },
  { path: '/projects/wiki', prepare: deployWiki, button: 'Remove…', mustSucceed: true },
  { path: '/volumes', button: 'Create volume…' },
  { path: '/volumes', button: 'Import volume…', values: { Node: node, Archive: archive } },
  { path: '/volumes', button: 'Grants…', row: 'data', mustSucceed: true },
  { path: '/volumes', button: 'Move…', row: 'new-' },
  {
    path: '/volumes',
    button: 'Replicate…',
    values: { 'Volume, project or service': 'data', 'Node for the copy': 'second' },
  },
  { path: '/volumes', button: 'Change…' },
  { path: '/volumes', prepare: untilCopied, button: 'Promote…', mustSucceed: true },
  {
    path: '/backups',
    button: 'Restore…',
    valuesWith: {
      'Keep the present data that was copied live': { 'Only these paths': 'saved', Node: node },
      'Drop settings that the backup lacks': { 'Into a new volume': 'restored' },
    },
    ...restore,
  },
  { path: '/backups', button: 'Undo…', ...restore },
  {
    path: '/backups',
    button: 'Restore from a repository…',
    previous: 'Find backups',
    values: { Location: '/', 'On node': node, [localDestination]: existing },
    ...restore,
  },
  { path: '/backups', button: 'Change…', row: 'saved' },
  { path: '/backups', button: 'New backup…', values: repository },
  {
    path: '/backups',
    button: 'Restore from a repository…',
    values: { ...repository, [localDestination]: existing },
  },
  { path: '/pools', button: 'Add pool…' },
  { path: '/nodes/second', button: 'Edit rules…' },
  { path: '/nodes/second', prepare: () => second.muster('lend', 'on'), button: 'Stop lending…' },
  { path: '/nodes/second', button: 'Labels…', values: { Labels: 'rack=2' } },
  { path: '/nodes/second', button: 'Untrust…' },
  { path: '/nodes/second', button: 'Rename…', values: { Name: 'other' } },
  { path: '/policies', button: 'New policy…' },
  { path: '/nodes', prepare: requestJoin, button: 'Approve', mustSucceed: true },
  {
    path: '/controllers',
    prepare: () => Promise.all(joining.map((it) => it.started())),
    button: 'Add controller…',
    mustSucceed: true,
  },
];

/** A field's label, and the value of an option, or null for a checkbox. */
type Choice = readonly [label: string, option: string | null];

const controls = 'label.field select, label.check input';
const unfold = () =>
  page.evaluate(`document.querySelectorAll('form details').forEach((it) => (it.open = true))`);

/** Loads the page, which also discards the draft of the previous submission. */
async function open(formCase: FormCase): Promise<Locator> {
  const { path, prepare, button, row, previous, values = {} } = formCase;
  await prepare?.();
  await page.goto(first.origin + path);
  if (button?.startsWith('Role of')) await page.getByLabel(button).first().selectOption('viewer');
  else if (button !== undefined) {
    const scope = row === undefined ? page : page.locator('tr', { hasText: row });
    const opener = scope.locator('button', { hasText: button }).first();
    await opener.waitFor({ state: 'attached' });
    if (await opener.isHidden()) await opener.locator('xpath=ancestor::details/summary').click();
    await opener.click();
  }
  const form = page.locator(`${button === undefined ? '#content' : 'dialog'} form[novalidate]`);
  await form.waitFor();
  await form.getByText('Loading…').first().waitFor({ state: 'detached' });
  if (previous !== undefined) {
    // The first pass selects the options, and the second fills the fields that they reveal.
    for (let pass = 0; pass < 2; pass += 1) await fill(form, values);
    assert.deepEqual(await submit(form, true, previous), []);
  }
  await unfold();
  return form;
}

const matches = async (element: Locator, selector: string) =>
  (await element.and(page.locator(selector)).count()) > 0;
const labelOf = (control: Locator) => control.locator('xpath=ancestor::label/span').innerText();

async function choicesOf(form: Locator): Promise<readonly Choice[]> {
  const choices: Choice[] = [];
  for (const control of await form.locator(controls).all()) {
    const label = await labelOf(control);
    if ((await control.getAttribute('type')) === 'checkbox') choices.push([label, null]);
    // `fill` selects the first option of a required list.
    for (const option of await control.locator('option').all())
      if (!(await matches(option, ':checked, :disabled, :required:invalid > :nth-child(2)')))
        choices.push([label, (await option.getAttribute('value')) ?? (await option.innerText())]);
  }
  return choices;
}

async function choose(form: Locator, [label, value]: Choice): Promise<void> {
  const control = form
    .locator('label', { has: page.getByText(label, { exact: true }) })
    .locator('select, input')
    .first();
  await (value === null ? control.click() : control.selectOption({ value }));
  await nextFrame(page);
  await form.waitFor();
  await unfold();
}

/** Every address leads to a server of this test. */
async function commonValues(t: TestContext) {
  const { url } = await testWebhook(t);
  const refusing = await testWebhook(t);
  refusing.respondWith(403);
  const { origin, host } = new URL(refusing.url);
  return {
    'Topic URL': url,
    'Webhook URL': url,
    'SMTP server': (await testSmtpServer(t)).address,
    Recipients: 'ann@example.org',
    Command: 'true',
    Grantee: 'ben',
    'Named users': 'ben',
    'Cron expression': '0 0 1 1 *',
    'https://s3.example.org/bucket': `${origin}/bucket`,
    'https://host:8000/backups': `${origin}/backups`,
    'user@host:/backups': `//user@${host}//backups`,
    'Host key': `ssh-ed25519 ${'A'.repeat(68)}`,
  };
}

let nameCount = 0;

/** @param values By label or by placeholder. */
async function fill(form: Locator, values: Readonly<Record<string, string>>): Promise<void> {
  for (const input of await form.locator('label.field :is(input, textarea, select)').all()) {
    const label = await labelOf(input);
    const value =
      values[label] ??
      values[(await input.getAttribute('placeholder')) ?? ''] ??
      /^Type (.*) to confirm$/.exec(label)?.[1];
    const isMissing = await matches(input, ':required:invalid');
    if (await matches(input, 'select')) {
      const isListed = value !== undefined && (await matches(input, `:has([value="${value}"])`));
      if (isListed) await input.selectOption({ value });
      else if (isMissing) await input.selectOption({ index: 1 });
    } else if (await matches(input, '[type=file]')) await input.setInputFiles(value ?? []);
    else if (value !== undefined) await input.fill(value);
    else if (isMissing) await input.fill(label === 'Node' ? node : `new-${++nameCount}`);
  }
}

/**
 * Returns the faults. Unless `mustSucceed` is set, the cluster's state may prevent the work, but the request
 * must be valid.
 * @param action The expected label of the submit button.
 */
async function submit(
  form: Locator,
  mustSucceed: boolean,
  action = '',
): Promise<readonly string[]> {
  const button = form.locator('button[type=submit]', { hasText: action });
  if ((await button.count()) === 0) return [`no ${action} button: ${await form.innerText()}`];
  const sent: Request[] = [];
  const record = (request: Request) => void (request.method() !== 'GET' && sent.push(request));
  page.on('request', record);
  await button.click();
  await nextFrame(page);
  await page.getByRole('button', { name: 'Working…' }).waitFor({ state: 'detached' });
  page.off('request', record);
  const shown = await page.locator('form [role=alert]').allInnerTexts();
  if (sent.length === 0) return [`no request was sent: ${shown.join(' ')}`];
  const responses = await Promise.all(sent.map((it) => it.response()));
  const refused = responses.filter((it) => (mustSucceed ? !it?.ok() : it?.status() === 400));
  return [
    ...refused.map((it) => `${it?.url()}: ${shown.join(' ')}`),
    ...shown.filter((text) => /must match|field description/.test(text)),
  ];
}

/** Waits for the operation that the dialog follows, if any. Returns its text unless it has succeeded. */
async function operationFaults(): Promise<readonly string[]> {
  await page.getByText('It continues if you close this dialog.').waitFor({ state: 'detached' });
  const shown = await page.locator('dialog .operation').allInnerTexts();
  return shown.filter((text) => !/^\s*The .* succeeded/.test(text));
}

for (const formCase of forms) {
  const { path, button = 'the form', previous, next, values, valuesWith = {} } = formCase;
  const { mustSucceed = false } = formCase;
  const step = previous === undefined ? '' : ` after ${previous}`;
  const place = path.replace(task, 'ID').replace(`/arrays/${array}`, '/arrays/ID');
  test(`every choice of ${button}${step} at ${place} is accepted`, async (t) => {
    const common = { ...(await commonValues(t)), ...values };
    const faults: string[] = [];
    // Every application gives the same request.
    const known = new Set(['Application']);
    // A choice can reveal further fields, whose choices then extend this list.
    const combinations: (readonly Choice[])[] = [[]];
    for (const choices of combinations) {
      const form = await open(formCase);
      for (const choice of choices) await choose(form, choice);
      const revealed = (await choicesOf(form)).filter(([label]) => !known.has(label));
      for (const [label] of revealed) known.add(label);
      combinations.push(...revealed.map((choice) => [...choices, choice]));
      const unused = { [localDestination]: join(directory, `backups-${++nameCount}`) };
      await fill(form, { ...unused, ...common, ...valuesWith[choices.at(-1)?.[0] ?? ''] });
      const found = [...(await submit(form, mustSucceed))];
      if (next !== undefined && found.length === 0)
        found.push(...(await submit(form, mustSucceed, next)));
      if (mustSucceed) found.push(...(await operationFaults()));
      faults.push(...found.map((it) => `${choices.join(' ')}: ${it}`));
    }
    assert.deepEqual(faults, []);
  });
}

test('both promotions have succeeded', async () => {
  assert.deepEqual(await promotionStates(), ['succeeded', 'succeeded']);
});

test('the audit log names the node of each change, and not its id', async () => {
  const { items } = await client.request('GET /audit', { page_size: 100 });
  const subjects = (action: string) =>
    items.filter((it) => it.action === action).map(({ subject }) => subject);
  assert.ok(subjects('controller.add').includes('joining-0'), subjects('controller.add').join());
  for (const action of ['node.label', 'node.lend', 'node.rename'])
    assert.equal(subjects(action)[0], 'second', action);
});

test('no form has caused a page error', () => assert.deepEqual(pageErrors, []));
