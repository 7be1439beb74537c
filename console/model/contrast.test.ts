/** Checks the colour tokens of the style sheet against the WCAG contrast requirement. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';

const styles = readFileSync(new URL('../styles.css', import.meta.url), 'utf8');

/** Relative luminance (WCAG 2.2) of a colour such as `#1f2328`, from 0 (black) to 1 (white). */
function luminance(colour: string): number {
  const [red = 0, green = 0, blue = 0] = [1, 3, 5].map((index) => {
    const fraction = Number.parseInt(colour.slice(index, index + 2), 16) / 255;
    return fraction <= 0.04045 ? fraction / 12.92 : ((fraction + 0.055) / 1.055) ** 2.4;
  });
  return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
}

function contrast(one: string, other: string): number {
  const [dark = 0, light = 0] = [luminance(one), luminance(other)].toSorted((a, b) => a - b);
  return (light + 0.05) / (dark + 0.05);
}

test('every text colour has enough contrast on every background in both themes', () => {
  const found = styles.matchAll(/--([a-z-]+): light-dark\((#\w{6}), (#\w{6})\)/g);
  const tokens = new Map([...found].map(([, name, light, dark]) => [name, [light, dark]]));
  const pairs = [
    ...['bg', 'surface', 'raised', 'bar'].flatMap((background) =>
      ['text', 'muted', 'accent', 'success', 'warning', 'danger'].map((foreground) => [
        foreground,
        background,
      ]),
    ),
    ['on-accent', 'accent'],
    ['text', 'mark'],
  ];
  for (const [theme, index] of [['light', 0] as const, ['dark', 1] as const]) {
    for (const [foreground = '', background = ''] of pairs) {
      const ratio = contrast(
        tokens.get(foreground)?.[index] ?? '',
        tokens.get(background)?.[index] ?? '',
      );
      // WCAG level AA requires 4.5:1.
      assert.ok(ratio >= 4.5, `${theme}: ${foreground} on ${background} has ${ratio.toFixed(2)}:1`);
    }
  }
});
