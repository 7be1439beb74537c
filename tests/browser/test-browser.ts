/** Launches Chromium and opens the console for the browser tests. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import { type Browser, type BrowserContextOptions, chromium, type Page } from 'playwright-core';
import { builtExecutable } from '../support/muster-program.ts';
import { timeoutMs } from '../support/until.ts';
import { type MusterHome, startMuster } from './muster-home.ts';

/** A node, and a console page that is signed in as an admin. */
export interface OpenConsole {
  readonly muster: MusterHome;
  readonly browser: Browser;
  readonly page: Page;
  /** Uncaught page errors and content security policy violations. */
  readonly pageErrors: string[];
}

/**
 * Starts a node and a browser that are shared by the tests of one file and stopped after them.
 * @param bind A loopback address that no other test file uses.
 */
export async function openConsole(bind: string): Promise<OpenConsole> {
  const muster = await startMuster(bind);
  after(() => muster.stop());
  const browser = await launchBrowser();
  after(() => browser.close());
  const pageErrors: string[] = [];
  const page = await openPage(browser, await muster.signinLink(), pageErrors);
  return { muster, browser, page, pageErrors };
}

/** The full Chromium, which takes three times as long to start as the headless shell. */
const fullBrowser = process.env.CHROMIUM ?? '/usr/bin/chromium';
/** The headless shell: the same engine without the browser UI. */
const headlessBrowser = '/usr/bin/chromium-headless-shell';

/**
 * Builds the console if necessary and launches Chromium.
 * @param env Extra environment variables, such as a HOME with its own certificate store.
 * @param program `whole` selects the full browser, for features such as app installability.
 */
export async function launchBrowser(
  env: Readonly<Record<string, string>> = {},
  program: 'whole' | 'headless' = 'headless',
  extraArguments: readonly string[] = [],
): Promise<Browser> {
  // The test runner builds the console once, together with the executable.
  if (builtExecutable === undefined) {
    const { buildConsole } = await import('../../tools/console/build-console.ts');
    await buildConsole(join(import.meta.dirname, '..', '..', 'dist', 'console'));
  }
  const isHeadless = program === 'headless' && existsSync(headlessBrowser);
  return await chromium.launch({
    executablePath: isHeadless ? headlessBrowser : fullBrowser,
    chromiumSandbox: false,
    args: [
      '--disable-gpu',
      '--disable-quic',
      '--no-first-run',
      '--disable-background-networking',
      ...extraArguments,
    ],
    env: { ...process.env, ...env },
  });
}

/**
 * Opens a page in a new browser context. Page errors and CSP violations are appended to `pageErrors`.
 */
export async function openPage(
  browser: Browser,
  url: string,
  pageErrors: string[],
  options: BrowserContextOptions = {},
): Promise<Page> {
  const context = await browser.newContext({
    ignoreHTTPSErrors: true,
    viewport: { width: 1440, height: 900 },
    ...options,
  });
  context.setDefaultTimeout(timeoutMs);
  const page = await context.newPage();
  page.on('pageerror', (error) => pageErrors.push(error.message));
  page.on('console', (message) => {
    if (/Content.Security.Policy/i.test(message.text())) pageErrors.push(message.text());
  });
  await page.goto(url);
  return page;
}
