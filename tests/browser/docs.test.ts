/** Tests of the documentation site and the API reference in a real browser. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { builtExecutable } from '../support/muster-program.ts';
import { openConsole, openPage } from './test-browser.ts';

// The test runner builds the site once, together with the executable.
if (builtExecutable === undefined) {
  const builder = join(import.meta.dirname, '..', '..', 'tools', 'site.ts');
  execFileSync(process.execPath, [builder, '--if-changed']);
}
const { muster, browser, page, pageErrors } = await openConsole('127.63.0.20');
const origins = new Set<string>();
page.on('request', (request) => origins.add(new URL(request.url()).origin));

test('the Help link opens the site, and a search finds a page', async () => {
  await page.locator('a[href="/docs/"]:visible').first().click();
  await page.getByRole('heading', { name: 'Muster documentation' }).waitFor();
  // The page is rendered in advance, so the button works only after Vue has mounted.
  await page.waitForFunction('document.querySelector("#app").__vue_app__');
  await page.getByRole('button', { name: 'Search' }).click();
  for (const [words, section] of [
    ['VS Code', 'vs-code'],
    ['TensorBoard', 'tensorboard'],
    ['crash loop', 'crash-loop'],
  ] as const) {
    await page.locator('#localsearch-input').fill(words);
    await page
      .locator(`li:first-child > a.result[href*="debugging"][href*="${section}"]`)
      .waitFor();
  }
  await page.locator('#localsearch-input').fill('benchmarks');
  await page.locator('a.result[href$="benchmarks.html#benchmarks"]').click();
  await page.locator('.figure svg').first().waitFor();
  await page.getByRole('switch').first().click();
  await page.locator('html.dark').waitFor();
});

test('the API reference sends a request with the session of the user', async () => {
  await page.getByRole('link', { name: 'API reference' }).first().click();
  await page.getByText('REST API of the Muster cluster manager').waitFor();
  await page.goto(`${muster.origin}/docs/api/#post-/api/v1/commands`);
  await page.reload();
  await page.getByRole('button', { name: 'EXAMPLE', exact: true }).first().click();
  await page.locator('textarea:visible').first().fill('{"argv":["version"]}');
  const response = page.waitForResponse(`${muster.origin}/api/v1/commands`);
  await page.getByRole('button', { name: /^try/i }).click();
  assert.equal((await response).status(), 200);
});

test('without a session, the API reference links to the sign-in page', async () => {
  const anonymous = await openPage(browser, `${muster.origin}/docs/api`, pageErrors);
  await anonymous.getByRole('link', { name: 'Sign in' }).click();
  await anonymous.waitForURL('**/signin?next=/docs/api/');
});

test('the site contacts no other host and complies with its content security policy', () => {
  assert.deepEqual([...origins], [muster.origin]);
  assert.deepEqual(pageErrors, []);
});
