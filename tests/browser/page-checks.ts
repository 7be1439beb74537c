/** Accessibility and layout checks for a page of the console. */
import { readFile } from 'node:fs/promises';
import type { Page } from 'playwright-core';

const axe = await readFile(new URL(import.meta.resolve('axe-core/axe.min.js')), 'utf8');

/** Resolves after the browser has run its resize observers and rendered a frame. */
export async function nextFrame(page: Page): Promise<void> {
  await page.evaluate('new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve)))');
}

/** Navigates within the console, which is much faster than loading a page. */
export async function showPath(page: Page, path: string): Promise<void> {
  await page.evaluate(`history.pushState(null, '', ${JSON.stringify(path)});
    dispatchEvent(new PopStateEvent('popstate'))`);
  await nextFrame(page);
  await page.locator('#content h1').first().waitFor();
  await page.getByText('Loading…').first().waitFor({ state: 'detached' });
}

/** Returns the serious and critical findings of axe-core in the element that matches `scope`. */
export async function axeFindings(page: Page, scope: string): Promise<string[]> {
  if (await page.evaluate(`typeof axe === 'undefined'`)) await page.evaluate(axe);
  return await page.evaluate(`axe.run('${scope}', { resultTypes: ['violations'] })
    .then(({ violations }) => violations
      .filter(({ impact }) => impact === 'serious' || impact === 'critical')
      .map(({ id, nodes }) => [id, nodes[0].html.slice(0, 200), nodes[0].failureSummary].join(' ')))`);
}

/** Returns the containers in `scope` that scroll sideways or clip their content. */
export async function overflowFindings(page: Page, scope: string): Promise<string[]> {
  return await page.evaluate(`[...document.querySelectorAll('html, main, dialog, .panel-body, .table, .plain-rows td')]
    .filter((it) => it.closest('${scope}') && it.scrollWidth > it.clientWidth + 1)
    .map((it) => it.localName + '.' + it.className + ' overflows by ' + (it.scrollWidth - it.clientWidth) + ' px')`);
}

/**
 * Returns the links and controls in `scope` that have no size, or that a pointer cannot reach after scrolling
 * to them, because something clips or covers them.
 */
export async function controlFindings(page: Page, scope: string): Promise<string[]> {
  return await page.evaluate(`[...document.querySelectorAll('a[href], button, input, select, textarea, summary')]
    .filter((it) => it.closest('${scope}') && it.checkVisibility() && !it.closest('.skip, .visually-hidden, .xterm'))
    .flatMap((it) => {
      it.scrollIntoView({ block: 'center', inline: 'nearest' });
      const { left = 0, top = 0, width = 0, height = 0 } = it.getClientRects()[0] ?? {};
      const name = it.outerHTML.slice(0, 120);
      if (it.getBoundingClientRect().width < 4 || height < 4) return name + ' has no size';
      // A truncated link is clipped at its end.
      const hits = [Math.min(4, width / 2), width / 2].map((x) => document.elementFromPoint(left + x, top + height / 2));
      return hits.some((hit) => it.contains(hit)) ? [] : name + ' cannot be reached';
    })`);
}

/** Returns the sentences in `scope` that a flex or grid container splits into columns. */
export async function splitTextFindings(page: Page, scope: string): Promise<string[]> {
  return await page.evaluate(`[...document.querySelectorAll(':has(> :is(code, a, b))')]
    .filter((it) => it.closest('${scope}') && /flex|grid/.test(getComputedStyle(it).display))
    .filter((it) => [...it.childNodes].some((child) => child instanceof Text && child.data.trim()))
    .map((it) => it.outerHTML.slice(0, 200) + ' is split into columns')`);
}
