/** Tests of the escaping `html` template tag. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { html } from './page.ts';

test('text is escaped, markup is not, lists are joined', () => {
  const inner = html`<b>${'<i>'}</b>`;
  assert.equal(
    html`<p title="${'"x"'}">${inner}${[inner, inner]}${7}</p>`.text,
    '<p title="&quot;x&quot;"><b>&lt;i&gt;</b><b>&lt;i&gt;</b><b>&lt;i&gt;</b>7</p>',
  );
});

test('no string can break out of an attribute or element', async () => {
  await fc.assert(
    fc.property(fc.string({ unit: 'binary' }), (text) => {
      const rendered = html`<a title="${text}">${text}</a>`.text;
      const rest = rendered.replace('<a title="', '').replace('">', '').replace('</a>', '');
      assert.doesNotMatch(rest, /[<>"']/);
    }),
  );
});
