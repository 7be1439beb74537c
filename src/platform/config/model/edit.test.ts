/** Tests changes to the text of the configuration file. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withSetting } from './edit.ts';

test('a setting is replaced in place, or added before the first table', () => {
  const rest = '# The console\n[ports]\nhttps = 443\n';
  assert.equal(withSetting(rest, 'store', 'sqlite:a"b'), `store = "sqlite:a\\"b"\n${rest}`);
  assert.equal(
    withSetting(`store_password_file = "/p"\n 'store'='sqlite:old'\n${rest}`, 'store', 'sqlite'),
    `store_password_file = "/p"\nstore = "sqlite"\n${rest}`,
  );
});

test('a value that spans several lines is not edited', () => {
  assert.throws(
    () => withSetting('store = """\nsqlite"""\n', 'store', 'sqlite:new'),
    /cannot update store/,
  );
});

test('a setting of a table is written below its header, or first if there is none', () => {
  const set = (text: string) => withSetting(text, 'pam.enabled', 'on');
  assert.equal(set('[ports]\nhttps = 443\n'), 'pam.enabled = "on"\n[ports]\nhttps = 443\n');
  assert.equal(set('pam.enabled = "off"\n'), 'pam.enabled = "on"\n');
  assert.equal(set('[pam]\n'), '[pam]\nenabled = "on"\n');
  assert.equal(set('[pam] # x\nenabled = "off"\n'), '[pam] # x\nenabled = "on"\n');
});
