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

test('an image is recognised in the position that Docker gives it, but not after --', () => {
  assert.equal(translate('--rm python:3 python -V'), '--image=python:3 -- python -V');
  for (const line of ['-- alpine', './a:b', 'python3 a:b', '--image=x a:b', '--name a:b x'])
    assert.equal(translate(line), line);
  assert.deepEqual(
    translateFlags(['--name', 'web', 'nginx', '-g'], {
      name: 'deploy',
      options,
      endsAtArgument: false,
    }),
    ['web', '--image=nginx', '--', '-g'],
  );
});

test('a named server may have Docker’s usual restart policy, and a program with flags', () => {
  const syntax = { name: 'deploy', options, endsAtArgument: false };
  for (const [line, expected] of Object.entries({
    '--restart unless-stopped nginx': '--restart=always --image=nginx --',
    '--restart=unless-stopped ./server -p 80': '--restart=always -- ./server -p 80',
    '--image=app serve -p 80': '--image=app -- serve -p 80',
  }))
    assert.equal(
      translateFlags(`--name web ${line}`.split(' '), syntax).join(' '),
      `web ${expected}`,
    );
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
    '--publish published=53,target=54,protocol=udp': '--publish=53:54/udp',
    '--constraint node.labels.disk!=ssd': '--node=disk!=ssd',
    '-itv a:/b': '--volume=a:/b',
    '--network host alpine': '--host-network --image=alpine --',
    '--network host example.org': null,
    '--network host -t mx example.org': null,
    '--rm grafana/loki': '--image=grafana/loki --',
    'bin/train': null,
  }))
    assert.equal(translateFlags(line.split(' '), syntax).join(' '), expected ?? line);
});
