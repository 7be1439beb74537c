/** Tests that muster.toml is read as editors on Windows save it. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { readConfigFile } from './config-file.ts';

test('a byte order mark and CRLF do not change the settings, and invalid text is rejected', async (t) => {
  const home = mkdtempSync(join(tmpdir(), 'config-file-'));
  t.after(() => rmSync(home, { recursive: true }));
  const read = async (text: string, encoding: BufferEncoding) => {
    writeFileSync(join(home, 'muster.toml'), text, encoding);
    return (await readConfigFile(home, null))?.text;
  };
  for (const encoding of ['utf8', 'utf16le'] as const)
    assert.equal(await read('\ufeffname = "é"\r\n', encoding), 'name = "é"\n');
  await assert.rejects(read('name = "é"', 'latin1'), /muster\.toml is not valid UTF-8/);
});
