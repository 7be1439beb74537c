/** Browser tests for the web terminal: the CLI, remote shells and their security. */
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
/** Uncaught page errors, content security policy violations and unexpected dialogs. */
const pageErrors: string[] = [];

before(async () => {
  muster = await startMuster('127.0.14.2');
  // This output tries to set the title, write to the clipboard, query the terminal and show a fake
  // link.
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
  page.on('pageerror', (error) => pageErrors.push(error.message));
  page.on('console', (message) => {
    if (/Content.Security.Policy/i.test(message.text())) pageErrors.push(message.text());
  });
  page.on('dialog', (dialog) => {
    pageErrors.push(dialog.message());
    void dialog.dismiss();
  });
  await page.goto(await muster.signinLink());
  await page.getByRole('heading', { name: 'Overview' }).waitFor();
});
after(async () => {
  await browser?.close();
  await muster?.stop();
});

/** Waits until the terminal shows text that matches the pattern. */
async function see(pattern: RegExp): Promise<void> {
  await page.locator('.xterm-rows').filter({ hasText: pattern }).first().waitFor();
}

/** Polls an expression. The content security policy blocks Playwright's `waitForFunction`. */
async function untilTrue(expression: string): Promise<void> {
  await until(expression, async () => Boolean(await page.evaluate(expression)));
}

async function open(path: string): Promise<void> {
  await page.goto(muster.origin + path);
  await page.locator('.xterm-rows').waitFor();
}

test('runs CLI commands in the browser without page errors', async () => {
  await open('/terminal');
  await see(/muster> /);
  await page.keyboard.type('nodes list');
  await page.keyboard.press('Enter');
  // These keys arrive while the first command runs.
  await page.keyboard.type('nonsense');
  await page.keyboard.press('Enter');
  await see(/NAME[^]*online[^]*muster> nonsense[^]*unknown command[^]*exit code 2/);
  assert.deepEqual(pageErrors, []);
});

test('Tab completes, and the arrow keys and Ctrl-R recall history after a reload', async () => {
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

test("runs Retire-Cluster's commands", async () => {
  await open('/terminal');
  await see(/muster> /);
  await page.keyboard.type('devices list --status=online\n');
  await see(/--status=online[^]*NAME\s+STATE[^]*online/);
  await page.keyboard.type('cluster health\n');
  await see(/cluster health[^]*1\sof\s1\sonline/);
});

test('the cursor blinks without a running CSS animation', async () => {
  await open('/terminal');
  await page.locator('.xterm-helper-textarea').focus();
  const colour = `getComputedStyle(document.querySelector('.xterm-rows .xterm-cursor')).backgroundColor`;
  await untilTrue(`${colour} === 'rgba(0, 0, 0, 0)'`);
  await untilTrue(`${colour} !== 'rgba(0, 0, 0, 0)'`);
  const running = `document.getAnimations().filter(({ playState }) => playState === 'running').length`;
  assert.equal(await page.evaluate(running), 0);
});

test('Ctrl-C interrupts a running command', async () => {
  await open('/terminal');
  await see(/muster> /);
  await page.keyboard.type('events --follow');
  await page.keyboard.press('Enter');
  await see(/events --follow[^]*joined|events --follow[^]*task/);
  await page.keyboard.press('Control+c');
  await see(/\^C[^]*muster> /);
});

test('escape sequences in task output affect neither the terminal nor the page', async () => {
  await open('/terminal');
  await see(/muster> /);
  await page.keyboard.type(`tasks logs ${taskId}`);
  await page.keyboard.press('Enter');
  await see(/tasks logs[^]*muster> /);
  await page.keyboard.type('gpus');
  await page.keyboard.press('Enter');
  await see(/muster> gpus[^]*muster> /);
  assert.equal(await page.title(), 'Terminal · Muster');
  assert.deepEqual(pageErrors, []);
});

test('opens a shell in a running task and on a node that allows it', async () => {
  await open(`/terminal?task=${taskId}`);
  await page.locator('.xterm-helper-textarea').focus();
  await page.keyboard.type(`printf '\\033[38;2;200;30;0mfine\\033[0m'; echo in$((1+1)); pwd`);
  await page.keyboard.press('Enter');
  await see(/in2[^]*\/work/);
  const fine = `[...document.querySelectorAll('.xterm-rows span')].some((span) => span.style.color === 'rgb(200, 30, 0)')`;
  await untilTrue(fine);
  await page.keyboard.type('exit 4');
  await page.keyboard.press('Enter');
  await see(/exited with code 4/);
  await page.getByRole('button', { name: 'Reconnect' }).waitFor();
  const { name } = JSON.parse(await muster.muster('status', '--format', 'json')).node;
  await open(`/terminal?node=${name}`);
  await page.locator('.xterm-helper-textarea').focus();
  await page.keyboard.type('stty size; echo on$((1+1))');
  await page.keyboard.press('Enter');
  await see(/\d\d+ \d\d+[^]*on2/);
  assert.deepEqual(pageErrors, []);
});

test('a command keeps running during navigation and reappears in the drawer and on Back', async () => {
  await open('/terminal');
  await see(/muster> /);
  await page.keyboard.type('events --follow');
  await page.keyboard.press('Enter');
  await see(/events --follow[^]*task/);
  await page.getByRole('link', { name: 'Overview' }).click();
  await page.getByRole('heading', { name: 'Overview' }).waitFor();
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

test('a shell session is restored on Back', async () => {
  await open(`/terminal?task=${taskId}`);
  await page.keyboard.type('word=kept; echo in$((1+1))');
  await page.keyboard.press('Enter');
  await see(/in2/);
  await page.getByRole('link', { name: 'Back to the CLI' }).click();
  await see(/muster> /);
  await page.goBack();
  await see(/in2/);
  await page.keyboard.type('echo still-$word');
  await page.keyboard.press('Enter');
  await see(/still-kept/);
  assert.deepEqual(pageErrors, []);
});

test('the selected theme persists', async () => {
  await open('/terminal');
  await page.getByLabel(/^Theme/).selectOption('matrix');
  const isGreen = `getComputedStyle(document.querySelector('.xterm-rows')).color === 'rgb(51, 255, 102)'`;
  await untilTrue(isGreen);
  await open('/terminal');
  await untilTrue(isGreen);
  await page.getByLabel(/^Theme/).selectOption('dark');
});

test('colours meant for dark backgrounds are readable in the light theme', async () => {
  await open(`/terminal?task=${taskId}`);
  await page.getByLabel(/^Theme/).selectOption('light');
  await page.locator('.xterm-helper-textarea').focus();
  await page.keyboard.type(`printf '\\033[93mpale\\033[0m\\n'`);
  await page.keyboard.press('Enter');
  // The palette's unadjusted bright yellow is (252, 233, 79).
  await untilTrue(`[...document.querySelectorAll('.xterm-rows span')].some((span) =>
    span.textContent === 'pale' && Number(getComputedStyle(span).color.match(/\\d+/)[0]) < 160)`);
  await page.getByLabel(/^Theme/).selectOption('dark');
});

test('Ctrl-V pastes at the prompt', async () => {
  await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
  await open('/terminal');
  await see(/muster> /);
  await page.evaluate(`navigator.clipboard.writeText('nodes list')`);
  await page.keyboard.press('Control+v');
  await see(/muster> nodes list/);
  await page.keyboard.press('Control+c');
});

test('the backtick key opens the terminal drawer and Ctrl-D closes it', async () => {
  await page.goto(`${muster.origin}/overview`);
  await page.getByRole('heading', { name: 'Overview' }).waitFor();
  await page.keyboard.press('`');
  await page.getByRole('region', { name: 'Terminal' }).waitFor();
  await see(/muster> /);
  await page.keyboard.type('gpus');
  await page.keyboard.press('Enter');
  await see(/muster> gpus[^]*muster> /);
  await page.keyboard.press('Control+d');
  await page.getByRole('region', { name: 'Terminal' }).waitFor({ state: 'detached' });
  assert.deepEqual(pageErrors, []);
});

test('a cross-origin page cannot open a terminal with the session cookie', async () => {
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
