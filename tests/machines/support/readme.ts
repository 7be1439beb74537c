/** Follows the README on two bare machines. Anna owns both, and Ben has an account on `nas`. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { type Computer, type Household, lineIn, shellOf } from './household.ts';

// The commands for contributors would run the tests again.
const [guide = ''] = readFileSync(new URL('../../../README.md', import.meta.url), 'utf8').split(
  '## Contributing',
);
/**
 * The README's scripts. The first one starts a node from a clone. These machines have no package index, so
 * python-packages.test.ts runs the one that needs pip.
 */
export const readmeBlocks = [...guide.matchAll(/^```sh\n(.*?)^```$/gms)]
  .map(([, code = '']) => code)
  .filter((code) => !code.includes('pip install'));

export type ReadmeSession = Awaited<ReturnType<typeof startReadmeSession>>;

/** @param contents What Anna has in `~/muster`, where she begins. */
export async function startReadmeSession(
  household: Household,
  contents: Pick<Computer, 'hasClone' | 'downloads'>,
) {
  const computer = { owner: 'anna', packages: ['python3'] };
  const nas = await household.add({ ...computer, ...contents, name: 'nas', guests: ['ben'] });
  const anna = shellOf('anna', nas);
  const ben = shellOf('ben', nas);
  const onMini = shellOf('anna', await household.add({ ...computer, name: 'mini' }));
  await anna.run('echo ~/muster >.directory');
  let transcript = '';

  async function follow(block: string): Promise<void> {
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
  }

  async function assertEffects(): Promise<void> {
    for (const expected of [/Linux \S+ \d/, /\[pam\]/, /signin\?token=\S{43}/, /^hello$/m])
      assert.match(transcript, expected);
    assert.match(await onMini.run('muster whoami; muster run --on mini -- true'), /anna/);
    assert.match(await ben.run('muster whoami'), /ben/);
    assert.match(await anna.run('cat muster/examples/sweep/result.txt'), /epochs=50/);
    const { output } = await nas.runOnLan('curl -sSk --connect-to ::10.45.0.2: https://web.local');
    assert.match(output, /^Hello from (nas|mini)$/);
    const [address] = /http:\/\/10\.45\.0\.2:\d+/.exec(transcript) ?? [];
    assert.match((await nas.runOnLan(`curl -sS ${address}`)).output, /^Hello from/);
  }

  return { anna, follow, assertEffects };
}
