/** Tests the example file in the settings reference. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parse } from 'smol-toml';
import { settings } from '../../src/platform/config/model/settings.ts';
import { configPage } from './config-page.ts';

test('the example is valid TOML and contains every setting that has a default', () => {
  const example = /```toml\n([^]*?)```/.exec(configPage())?.[1] ?? '';
  const keys = Object.entries(parse(example)).flatMap(([key, value]) =>
    typeof value === 'object' ? Object.keys(value).map((name) => `${key}.${name}`) : key,
  );
  const expected = settings.filter((setting) => setting.default !== null).map(({ key }) => key);
  assert.deepEqual(keys.toSorted(), expected.toSorted());
});
