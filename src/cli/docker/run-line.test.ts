/** Tests the conversion of `docker run` to a Compose file. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { composeFileOf, parseRunLine } from './run-line.ts';

const fileOf = (line: string) =>
  JSON.parse(composeFileOf(parseRunLine(line.split(' ')), 'app', {}));

test('every spelling of a flag gives the same file, and the image ends the flags', () => {
  for (const flags of ['-dp 80:80', '-d -p80:80', '-p=80:80 --init=false', '--publish=80:80'])
    assert.deepEqual(fileOf(`${flags} nginx -p $HOME`).services.app, {
      image: 'nginx',
      ports: ['80:80'],
      command: ['-p', '$$HOME'],
      volumes: [],
    });
});

test('named volumes and networks do not belong to the container', () => {
  const { volumes, networks } = fileOf('-v a:/a -v /b:/b -v /c --mount src=d,dst=/d --net lan x');
  assert.deepEqual(volumes, { a: { external: true }, d: { external: true } });
  assert.deepEqual(networks, { lan: { external: true } });
});

test('no flag or option is dropped silently', () => {
  for (const line of [
    '-P x',
    '-dz x',
    '--mount dst=/a,colour=red x',
    '--init=no x',
    '--gpus a x',
    '-p',
    '-d',
  ])
    assert.throws(() => fileOf(line), { code: 'INVALID_ARGUMENT' }, line);
});
