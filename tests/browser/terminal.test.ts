import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import type { Browser, Page } from 'playwright-core';
import { timeoutMs, until } from '../support/until.ts';
import { type MusterHome, startMuster } from './muster-home.ts';
import { launchBrowser } from './test-browser.ts';

let muster: MusterHome;
let browser: Browser;
let page: Page;
let taskId: string;
/** What the page said that it should not have. */
const troubles: string[] = [];

before(async () => {
  process.env['MUSTER_WORKER_SHELL'] = 'on';
  muster = await startMuster('127.0.14.2');
  // What it prints would change the title, fill the clipboard, ask the terminal, and show a false link.
  const evil =
    'printf "\\033]0;hacked\\007\\033]52;c;ZXZpbA==\\007\\033[c\\033]8;;javascript:alert(1)\\007link\\033]8;;\\007\\033[?1049h\\033[?25l\\n"; sleep 600';
  taskId = (await muster.muster('run', '--detach', '-q', '--', 'sh', '-c', evil)).trim();
  browser = await launchBrowser();
  const context = await browser.newContext({
    ignoreHTTPSErrors: true,
    viewport: { width: 1200, height: 800 },
  });
  context.setDefaultTimeout(timeoutMs);
  page = await context.newPage();
  page.on('pageerror', (error) => troubles.push(error.message));
  page.on('console', (message) => {
    if (/Content.Security.Policy/i.test(message.text())) troubles.push(message.text());
  });
  page.on('dialog', (dialog) => {
    troubles.push(dialog.message());
    void dialog.dismiss();
  });
  await page.goto(await muster.signinLink());
  await page.getByRole('heading', { name: 'Fleet' }).waitFor();
});
after(async () => {
  await browser?.close();
  await muster?.stop();
});

/** Resolves when the terminal shows something like it. */
async function see(pattern: RegExp): Promise<void> {
  await page.locator('.xterm-rows').filter({ hasText: pattern }).first().waitFor();
}

/** Playwright's own wait for an expression evaluates it where the page's policy forbids that. */
async function untilTrue(expression: string): Promise<void> {
  await until(expression, async () => Boolean(await page.evaluate(expression)));
}

async function open(path: string): Promise<void> {
  await page.goto(muster.origin + path);
  await page.locator('.xterm-rows').waitFor();
}

test('the command line of the cluster answers in the browser, in colours and without complaints', async () => {
  await open('/terminal');
  await see(/muster> /);
  await page.keyboard.type('nodes list');
  await page.keyboard.press('Enter');
  await see(/NAME[^]*online/);
  await page.keyboard.type('nonsense');
  await page.keyboard.press('Enter');
  await see(/unknown command[^]*exit code 2/);
  assert.deepEqual(troubles, []);
});

test('Tab completes, the arrows and Ctrl-R find what was typed before, also after a reload', async () => {
  await open('/terminal');
  await see(/muster> /);
  await page.keyboard.type('nod');
  await page.keyboard.press('Tab');
  await see(/muster> nodes/);
  await page.keyboard.press('Control+c');
  await page.keyboard.press('ArrowUp');
  await see(/muster> nonsense/);
  await page.keyboard.press('Control+c');
  await page.keyboard.press('Control+r');
  await page.keyboard.type('list');
  await see(/\(search: list\) nodes list/);
  await page.keyboard.press('Control+c');
});

test('the cursor blinks, and the page is not drawn all the time for it', async () => {
  await open('/terminal');
  await page.locator('.xterm-helper-textarea').focus();
  const colour = `getComputedStyle(document.querySelector('.xterm-rows .xterm-cursor')).backgroundColor`;
  await untilTrue(`${colour} === 'rgba(0, 0, 0, 0)'`);
  await untilTrue(`${colour} !== 'rgba(0, 0, 0, 0)'`);
  const running = `document.getAnimations().filter(({ playState }) => playState === 'running').length`;
  assert.equal(await page.evaluate(running), 0);
});

test('Ctrl-C interrupts a command that runs', async () => {
  await open('/terminal');
  await see(/muster> /);
  await page.keyboard.type('events --follow');
  await page.keyboard.press('Enter');
  await see(/events --follow[^]*joined|events --follow[^]*task/);
  await page.keyboard.press('Control+c');
  await see(/\^C[^]*muster> /);
});

test('what a task prints does nothing to the terminal or the page', async () => {
  await open('/terminal');
  await see(/muster> /);
  await page.keyboard.type(`tasks logs ${taskId}`);
  await page.keyboard.press('Enter');
  await see(/tasks logs[^]*muster> /);
  await page.keyboard.type('gpus');
  await page.keyboard.press('Enter');
  await see(/muster> gpus[^]*muster> /);
  assert.equal(await page.title(), 'Terminal · Muster');
  assert.deepEqual(troubles, []);
});

test('a shell in a running task, and on a node whose owner allows it', async () => {
  await open(`/terminal?task=${taskId}`);
  await page.locator('.xterm-helper-textarea').focus();
  await page.keyboard.type(`printf '\\033[38;2;200;30;0mfine\\033[0m'; echo in$((1+1)); pwd`);
  await page.keyboard.press('Enter');
  await see(/in2[^]*\/work/);
  const fine = `[...document.querySelectorAll('.xterm-rows span')].some((span) => span.style.color === 'rgb(200, 30, 0)')`;
  await untilTrue(fine);
  await page.keyboard.type('exit 4');
  await page.keyboard.press('Enter');
  await see(/ended with 4/);
  await page.getByRole('button', { name: 'Open again' }).waitFor();
  const { name } = JSON.parse(await muster.muster('status', '--format', 'json')).node;
  await open(`/terminal?node=${name}`);
  await page.locator('.xterm-helper-textarea').focus();
  await page.keyboard.type('stty size; echo on$((1+1))');
  await page.keyboard.press('Enter');
  await see(/\d\d+ \d\d+[^]*on2/);
  assert.deepEqual(troubles, []);
});

test('what runs goes on while its person looks at other pages, and is there again in the drawer and on Back', async () => {
  await open('/terminal');
  await see(/muster> /);
  await page.keyboard.type('events --follow');
  await page.keyboard.press('Enter');
  await see(/events --follow[^]*task/);
  await page.getByRole('link', { name: 'Fleet' }).click();
  await page.getByRole('heading', { name: 'Fleet' }).waitFor();
  await muster.muster('run', '--detach', '--name', 'meanwhile', '--', 'true');
  await page.keyboard.press('`');
  const drawer = page.getByRole('region', { name: 'Terminal' });
  await drawer.waitFor();
  await see(/meanwhile/);
  await drawer.getByRole('button', { name: 'Close' }).click();
  await page.goBack();
  await see(/meanwhile/);
  await page.keyboard.press('Control+c');
  await see(/\^C[^]*muster> /);
});

test('a shell that was left is there again on Back', async () => {
  await open(`/terminal?task=${taskId}`);
  await page.keyboard.type('word=kept; echo in$((1+1))');
  await page.keyboard.press('Enter');
  await see(/in2/);
  await page.getByRole('link', { name: 'To the command line' }).click();
  await see(/muster> /);
  await page.goBack();
  await see(/in2/);
  await page.keyboard.type('echo still-$word');
  await page.keyboard.press('Enter');
  await see(/still-kept/);
  assert.deepEqual(troubles, []);
});

test('a theme is chosen and stays', async () => {
  await open('/terminal');
  await page.getByLabel('Theme').selectOption('matrix');
  const isGreen = `getComputedStyle(document.querySelector('.xterm-rows')).color === 'rgb(51, 255, 102)'`;
  await untilTrue(isGreen);
  await open('/terminal');
  await untilTrue(isGreen);
  await page.getByLabel('Theme').selectOption('dark');
});

test('colours that programs choose for a dark screen can be read on a light one', async () => {
  await open(`/terminal?task=${taskId}`);
  await page.getByLabel('Theme').selectOption('light');
  await page.locator('.xterm-helper-textarea').focus();
  await page.keyboard.type(`printf '\\033[93mpale\\033[0m\\n'`);
  await page.keyboard.press('Enter');
  // The yellow of the palette is (252, 233, 79).
  await untilTrue(`[...document.querySelectorAll('.xterm-rows span')].some((span) =>
    span.textContent === 'pale' && Number(getComputedStyle(span).color.match(/\\d+/)[0]) < 160)`);
  await page.getByLabel('Theme').selectOption('dark');
});

test('Ctrl-V pastes at the command line', async () => {
  await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
  await open('/terminal');
  await see(/muster> /);
  await page.evaluate(`navigator.clipboard.writeText('nodes list')`);
  await page.keyboard.press('Control+v');
  await see(/muster> nodes list/);
  await page.keyboard.press('Control+c');
});

test('the terminal opens over any page with ` and leaves with Ctrl-D', async () => {
  await page.goto(`${muster.origin}/fleet`);
  await page.getByRole('heading', { name: 'Fleet' }).waitFor();
  await page.keyboard.press('`');
  await page.getByRole('region', { name: 'Terminal' }).waitFor();
  await see(/muster> /);
  await page.keyboard.type('gpus');
  await page.keyboard.press('Enter');
  await see(/muster> gpus[^]*muster> /);
  await page.keyboard.press('Control+d');
  await page.getByRole('region', { name: 'Terminal' }).waitFor({ state: 'detached' });
  assert.deepEqual(troubles, []);
});

test('another site’s page cannot open a terminal with the cookie of the browser', async () => {
  const other = await page.context().newPage();
  await other.goto('data:text/html,<title>other</title>');
  const outcome = await other.evaluate(
    (url) =>
      new Promise((resolve) => {
        const socket = new WebSocket(url);
        socket.addEventListener('open', () => resolve('open'));
        socket.addEventListener('error', () => resolve('refused'));
      }),
    `${muster.origin.replace('https', 'wss')}/api/v1/attach?task=${taskId}`,
  );
  assert.equal(outcome, 'refused');
  await other.close();
});
