/** Tests the translation of other tools' flags. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { translateFlags } from './flag-spellings.ts';

const options = [
  '--memory',
  '--timeout',
  '--name',
  '--workdir',
  '--cpus',
  '--image',
  '--restart',
].map((long) => ({
  long,
  required: true,
}));
const translate = (line: string) =>
  translateFlags(line.split(' '), { name: 'run', options, endsAtArgument: true }).join(' ');

test('flags are translated with the units of their tool', () => {
  assert.equal(
    translate('--rm --mem 4000 --time=1:30:00 -c4 make'),
    '--memory=4000m --timeout=1h30m00s --cpus=4 make',
  );
});

test('values, the user’s command and ambiguous flags are left alone', () => {
  for (const line of ['--name --rm x', 'docker run --rm -m 1g', '-- --rm', '-w nas x', '-N 2 x'])
    assert.equal(translate(line), line);
});

test('an argument is never taken for an image', () => {
  for (const line of ['alpine', 'python:3 python -V']) assert.equal(translate(line), line);
});

test('Docker’s values are translated only if nothing is lost or exposed', () => {
  const syntax = {
    name: 'run',
    endsAtArgument: true,
    options: [
      ...['--volume', '--mount', '--publish', '--node', '--image'].map((long) => ({
        long,
        required: true,
      })),
      ...['--network', '--host-network'].map((long) => ({ long, required: false })),
    ],
  };
  for (const [line, expected] of Object.entries({
    '--mount type=bind,src=/a,dst=/b,ro': '--volume=/a:/b:ro',
    '--mount src=a,dst=/b,volume-subpath=c': null,
    '-itv a:/b': '--volume=a:/b',
    '--network host -- id': '--host-network -- id',
    '--network host example.org': null,
    '--network host -t mx example.org': null,
    'bin/train': null,
  }))
    assert.equal(translateFlags(line.split(' '), syntax).join(' '), expected ?? line);
});
