import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import { type Browser, type BrowserContextOptions, chromium, type Page } from 'playwright-core';
import { builtExecutable } from '../support/muster-program.ts';
import { timeoutMs } from '../support/until.ts';
import { type MusterHome, startMuster } from './muster-home.ts';

/** A node, and its console with an admin signed in. */
export interface OpenConsole {
  readonly muster: MusterHome;
  readonly browser: Browser;
  readonly page: Page;
  /** What pages said that they should not have. */
  readonly troubles: string[];
}

/** For all tests of a file; it ends with them. @param bind an address that no other file uses */
export async function openConsole(bind: string): Promise<OpenConsole> {
  const muster = await startMuster(bind);
  after(() => muster.stop());
  const browser = await launchBrowser();
  after(() => browser.close());
  const troubles: string[] = [];
  const page = await openPage(browser, await muster.signinLink(), troubles);
  return { muster, browser, page, troubles };
}

/** Chromium with its window and all that is in there: to start it takes three times as long. */
const wholeBrowser = process.env.CHROMIUM ?? '/usr/bin/chromium';
/** The same engine without a window. */
const headlessBrowser = '/usr/bin/chromium-headless-shell';

/**
 * The real Chromium, and the console for it.
 * @param env e.g. a home whose certificate store it uses
 * @param program the whole one for what its window knows, such as whether a page can be installed
 */
export async function launchBrowser(
  env: Readonly<Record<string, string>> = {},
  program: 'whole' | 'headless' = 'headless',
): Promise<Browser> {
  // With its program, `npm test` has built it once for all.
  if (builtExecutable === undefined) {
    const { buildConsole } = await import('../../tools/console/build-console.ts');
    await buildConsole(join(import.meta.dirname, '..', '..', 'dist', 'console'));
  }
  const isHeadless = program === 'headless' && existsSync(headlessBrowser);
  return await chromium.launch({
    executablePath: isHeadless ? headlessBrowser : wholeBrowser,
    chromiumSandbox: false,
    args: ['--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking'],
    env: { ...process.env, ...env },
  });
}

/** A page of a browser window of its own. What it says that it should not is added to `troubles`. */
export async function openPage(
  browser: Browser,
  address: string,
  troubles: string[],
  options: BrowserContextOptions = {},
): Promise<Page> {
  const context = await browser.newContext({
    ignoreHTTPSErrors: true,
    viewport: { width: 1440, height: 900 },
    ...options,
  });
  context.setDefaultTimeout(timeoutMs);
  const page = await context.newPage();
  page.on('pageerror', (error) => troubles.push(error.message));
  page.on('console', (message) => {
    if (/Content.Security.Policy/i.test(message.text())) troubles.push(message.text());
  });
  await page.goto(address);
  return page;
}
