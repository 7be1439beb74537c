/** Runs the README's commands in order, as an ordinary user on bare machines. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Household } from './support/household.ts';
import { type ReadmeSession, readmeBlocks, startReadmeSession } from './support/readme.ts';

const household = new Household();
let session: ReadmeSession;

before(async () => {
  session = await startReadmeSession(household, { hasClone: true });
});
after(() => household.remove());

for (const block of readmeBlocks) test(block.split(/ +#|\n/)[0] ?? '', () => session.follow(block));

test('the commands have had the effects that the README describes', () => session.assertEffects());

test('the setup upgrades the node from a newer clone, and only then restarts it', async () => {
  const { anna } = session;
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
  const { anna } = session;
  await anna.run('cd muster; sudo ./muster uninstall --data --force --yes');
  await anna.fail('command -v muster');
  await anna.run('cd muster; ./muster up --detach; ./muster run -- true');
});
