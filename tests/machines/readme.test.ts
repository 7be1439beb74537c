/** Runs the README's commands in order, as an ordinary user on bare machines. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { Household, lineIn, type Shell, shellOf } from './support/household.ts';
import type { Machine } from './support/machine.ts';

// The commands for contributors would run this test again.
const [guide = ''] = readFileSync(new URL('../../README.md', import.meta.url), 'utf8').split(
  '## Contributing',
);
const blocks = [...guide.matchAll(/^```sh\n(.*?)^```$/gms)].map(([, code = '']) => code);

const household = new Household();
let nas: Machine;
let anna: Shell;
let onMini: Shell;
let ben: Shell;
let transcript = '';

before(async () => {
  const computer = { owner: 'anna', packages: ['python3'] };
  nas = await household.add({ ...computer, name: 'nas', guests: ['ben'], hasClone: true });
  [anna, ben] = [shellOf('anna', nas), shellOf('ben', nas)];
  onMini = shellOf('anna', await household.add({ ...computer, name: 'mini' }));
  await anna.run('echo ~/muster >.directory');
});
after(() => household.remove());

for (const block of blocks) {
  test(block.split(/ +#|\n/)[0] ?? '', async () => {
    const [start] = /^npm start.*/.exec(block) ?? [];
    if (start) {
      await anna.run(`cd muster; setsid sh -c '${start}' >~/first-terminal 2>&1 &`);
      await nas.until('the node is up', async () => {
        assert.match(await anna.run('cat first-terminal'), /is up/);
        return true;
      });
    }
    const script = `cd "$(cat ~/.directory)"\n${block.slice(start?.length)}pwd >~/.directory`;
    const output = await (block.includes('sudo')
      ? anna.type(script, ['[y/N]', 'y'])
      : anna.type(script));
    transcript += output;
    if (block.includes('nodes invite')) await onMini.run(lineIn(output));
    if (block.includes('users invite')) await ben.run(lineIn(output));
  });
}

test('the commands have had the effects that the README describes', async () => {
  for (const expected of [/Linux \S+ \d/, /\[pam\]/, /signin\?token=\S{43}/, /^hello$/m])
    assert.match(transcript, expected);
  assert.match(await onMini.run('muster whoami; muster run --on mini -- true'), /anna/);
  assert.match(await ben.run('muster whoami'), /ben/);
  assert.match(await anna.run('cat muster/examples/sweep/result.txt'), /epochs=50/);
  const { output } = await nas.runOnLan('curl -sSk --connect-to ::10.45.0.2: https://web.local');
  assert.match(output, /^Hello from (nas|mini)$/);
  const [address] = /http:\/\/10\.45\.0\.2:\d+/.exec(transcript) ?? [];
  assert.match((await nas.runOnLan(`curl -sS ${address}`)).output, /^Hello from/);
});

test('the setup upgrades the node from a newer clone, and only then restarts it', async () => {
  const pid = () => anna.run('systemctl show --property MainPID muster');
  const first = await pid();
  await anna.run('cd muster; sudo ./muster setup --yes');
  assert.match(await anna.run('cd muster; sudo ./muster setup --yes 2>&1'), /is up to date/);
  assert.equal(await pid(), first);
  const setVersion = (version: string) =>
    `cd muster; sed -i 's/"version": "[^"]*"/"version": "${version}"/' package.json; sudo ./muster setup --yes`;
  await anna.run(setVersion('99.0.0'));
  assert.match(await anna.run('muster nodes show nas --format json'), /"99\.0\.0"/);
  assert.match(await anna.fail(setVersion('98.0.0')), /is newer than this copy/);
});

test('after an uninstall from the clone, the quick start works again', async () => {
  await anna.run('cd muster; sudo ./muster uninstall --data --force --yes');
  await anna.fail('command -v muster');
  await anna.run('cd muster; ./muster up --detach; ./muster run -- true');
});
