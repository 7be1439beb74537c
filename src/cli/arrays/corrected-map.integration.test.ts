/** Tests the commands that `muster map` suggests, in a directory with real files. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { splitWords } from '../../lib/command-text.ts';
import { correctedMap } from './corrected-map.ts';

test('the corrected command has the flags for the files that the script reads and writes', (t) => {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), 'corrected-')));
  const previous = process.cwd();
  process.chdir(directory);
  t.after(() => {
    process.chdir(previous);
    rmSync(directory, { recursive: true });
  });
  mkdirSync('run1');
  for (const name of ['a.mov', 'b.mov', 'a.srt', 'b.srt', 'a.mp4', 'x.cfg'])
    writeFileSync(name, '');

  const hint = (script: string, items: string, flags = '', known: readonly string[] = []) => {
    const values = items.split(' ');
    const words = [script, ':::', ...values];
    const elements = values.map((value, at) => ({ values: [value], index: at + 1 }));
    const hasOutputs = flags.includes('--output');
    const call = { words, script, elements, hasOutputs, isTypedScript: true, readsStdin: false };
    const argv = ['map', ...(splitWords(flags) ?? []), ...words];
    return correctedMap({ argv, env: { TOKEN: 'secret' } }, call, known)?.replace(
      /.*muster map /s,
      '',
    );
  };
  const ffmpeg = 'ffmpeg -i {} {.}.mp4';
  assert.equal(hint(ffmpeg, 'a.mov b.mov'), `--input {} --output {.}.mp4 '${ffmpeg}' ::: *.mov`);
  assert.equal(hint(ffmpeg, 'a.mov'), `--input {} --output {.}.mp4 '${ffmpeg}' ::: a.mov`);
  assert.equal(
    hint('mux -c x.cfg {} {.}.srt -o {.}.mp4', 'a.mov', '-e TOKEN=secret'),
    "--input {} --input {.}.srt --input x.cfg --output {.}.mp4 -e TOKEN 'mux -c x.cfg {} {.}.srt -o {.}.mp4' ::: a.mov",
  );
  assert.equal(
    hint(ffmpeg, 'b.mov', '--output {.}.mp4'),
    `--input {} --output {.}.mp4 '${ffmpeg}' ::: b.mov`,
  );
  assert.equal(hint('make -C {}', 'run1'), "--input {} 'make -C {}' ::: run1");
  assert.match(hint('wc {}', join(directory, 'a.mov')) ?? '', /relative paths/);

  assert.equal(hint(ffmpeg, 'a.mov b.mov', '--input {}', ['b.mov']), undefined);
  assert.equal(hint('ping {}', 'example.org a.mov'), undefined);
  assert.equal(hint('wc {}', '/bin/sh'), undefined);
});
