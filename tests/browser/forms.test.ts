/** Submits every choice of the console's forms, and checks that the controller understands each request. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Locator } from 'playwright-core';
import { testSmtpServer } from '../../src/observability/alerts/testing/smtp-server.ts';
import { testWebhook } from '../../src/observability/alerts/testing/webhook.ts';
import { nextFrame, showPath } from './page-checks.ts';
import { openConsole } from './test-browser.ts';

const { muster, page, pageErrors } = await openConsole('127.0.6.61');
const [{ name: node }] = JSON.parse(await muster.muster('nodes', 'list', '--format', 'json'));

type Values = Readonly<Record<string, string>>;

/** The page, the button that opens the form, and the values of its fields by label. */
const forms: readonly (readonly [path: string, button: string | null, values?: Values])[] = [
  ['/settings/users', 'Add user', { Password: 'a long password' }],
  ['/settings/users', 'Invite user'],
  ['/settings/users', '× 1'],
  ['/settings/keys', 'Create API key'],
  ['/settings/join', 'Create join code'],
  ['/alerts', 'Add channel…'],
  ['/alerts', 'Edit…'],
  ['/schedules', 'Create schedule…', { Command: 'true', 'Cron expression': '0 0 1 1 *' }],
  ['/secrets', 'Set secret…'],
  ['/secrets', 'Grants…', { Grantee: 'nobody' }],
  ['/memory', 'Allocate…', { Size: '1m' }],
  ['/volumes', 'Create volume…'],
  ['/shares', 'Share directory…', { Directory: '/var/tmp/muster-no-such-directory' }],
  ['/tasks/new', null, { Command: 'true' }],
  ['/services/_new', null, { Command: 'true', Replicas: '0' }],
  [`/nodes/${node}`, 'Edit rules…'],
];

const controls = (form: Locator) => form.locator('.field select, input[type=checkbox]');
let formCount = 0;

async function open(path: string, button: string | null): Promise<Locator> {
  await showPath(page, '/overview');
  await showPath(page, path);
  if (button !== null) await page.getByRole('button', { name: button }).first().click();
  const form = page.locator(button === null ? '.panel form' : 'dialog form').first();
  await form.waitFor();
  await page.evaluate(
    `document.querySelectorAll('form details').forEach((it) => (it.open = true))`,
  );
  return form;
}

/** Fills in the given fields, and every other required one that is empty. */
async function fill(form: Locator, values: Values): Promise<void> {
  formCount += 1;
  for (const field of await form.locator('label.field').all()) {
    const label = await field.locator('> span').innerText();
    const input = field.locator('input, textarea, select');
    const isRequired = (await input.getAttribute('required')) !== null;
    if ((await field.locator('select').count()) > 0) {
      if (isRequired) await input.selectOption({ index: 1 });
    } else if (label === 'Node' && isRequired) await input.fill(node);
    else if (values[label] !== undefined) await input.fill(values[label]);
    else if (isRequired && (await input.inputValue()) === '') await input.fill(`n${formCount}`);
  }
}

/** A refusal of the work is fine, but not a request that violates the endpoint's schema. */
async function submit(form: Locator, what: string): Promise<void> {
  const responding = page.waitForResponse((it) => it.request().method() !== 'GET');
  await form.locator('button[type=submit]').click();
  const { message = '', details } = await (await responding).json();
  assert.doesNotMatch(
    message,
    /^unknown field|^the (field|name|body|query) .*(missing|not valid)/,
    `${what}: ${message}; ${details}`,
  );
  await page.getByRole('button', { name: 'Working…' }).waitFor({ state: 'detached' });
}

for (const [path, button, values = {}] of forms) {
  test(`every choice of ${button ?? 'the form'} at ${path.replace(node, 'NODE')} is accepted`, async (t) => {
    const { url } = await testWebhook(t);
    const { address } = await testSmtpServer(t);
    const channel = { 'Topic URL': url, 'Webhook URL': url, 'SMTP server': address };
    const all = { ...channel, Recipients: 'ann@example.org', Command: '/bin/true', ...values };
    const choices: (readonly [label: string, option: number | null])[] = [];
    for (const control of await controls(await open(path, button)).all()) {
      const label = await control.locator('xpath=ancestor::label/span').innerText();
      const options = await control.locator('option').count();
      if (options === 0) choices.push([label, null]);
      for (let option = 1; option < options; option++) choices.push([label, option]);
    }
    await submit(await prepared(), 'the defaults');
    for (const choice of choices) await submit(await prepared(choice), choice.join(' '));

    async function prepared(choice?: (typeof choices)[number]): Promise<Locator> {
      const form = await open(path, button);
      if (choice !== undefined) {
        const [label, index] = choice;
        const control = form
          .locator('label', { has: page.getByText(label, { exact: true }) })
          .locator('select, input')
          .first();
        await (index === null ? control.click() : control.selectOption({ index }));
        await nextFrame(page);
      }
      await fill(form, all);
      return form;
    }
  });
}

test('no form has caused a page error', () => assert.deepEqual(pageErrors, []));
