/** The journeys of a cluster's owner, a colleague and a lender, as ordinary users on bare machines. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { Household, lineIn, type Shell, shellOf } from './support/household.ts';
import { image } from './support/image.ts';
import type { Machine } from './support/machine.ts';

const household = new Household();
let mini: Machine;
let pc: Machine;
let annaOnNas: Shell;
let annaOnMini: Shell;

before(async () => {
  annaOnNas = shellOf('anna', await household.add({ name: 'nas', owner: 'anna', hasClone: true }));
  // Builds need a container engine.
  mini = await household.add({
    name: 'mini',
    owner: 'anna',
    guests: ['ben', 'eve'],
    packages: ['docker.io'],
  });
  annaOnMini = shellOf('anna', mini);
  pc = await household.add({ name: 'desktop', owner: 'carl', guests: ['dora'] });
});
after(() => household.remove());

const composeFile = `services:
  db:
    build: .
    command: [sh, -c, 'echo $$GREETING >/out/greeting; cat /media/film >/out/film; exec httpd -f -p 8000']
    stop_grace_period: 1s
    environment: { GREETING: hello }
    volumes:
      - ./data:/out
      - /srv/media:/media`;

const untilFileIs = (name: string, text: string) =>
  mini.until(
    `${name} contains ${text}`,
    async () => (await annaOnMini.run(`cat shop/data/${name}`)) === text,
  );

describe('the owner', () => {
  test('sets up the first machine, and stays its admin without sudo', async () => {
    const output = await annaOnNas.run(
      'cd muster; ./muster up --detach && sudo ./muster setup --yes && muster whoami',
    );
    assert.match(output, /anna \(admin\)[^\n]*$/);
    assert.equal(await annaOnNas.run('stat -Lc %U:%a "$(command -v muster)"'), 'root:755');
    assert.doesNotMatch(await annaOnNas.run('systemctl cat muster'), /\/home\//);
    assert.equal(await annaOnNas.run('grep -rl "PRIVATE KEY" .local .config || true'), '');
  });

  test('adds a machine with one short line, and is signed in there after a reboot', async () => {
    const invitation = await annaOnNas.run('muster nodes invite --login');
    const line = lineIn(invitation);
    assert.ok(line.length < 200, line);
    for (const output of [invitation, await annaOnMini.run(line)])
      assert.match(output, /managed machine.*signs in as anna/);
    assert.match(await shellOf('carl', pc).fail(line), /first used from 10\.45\.0\.3/);
    const secret = /=\w{10}(\w+)/.exec(line)?.[1] ?? '';
    assert.ok(!(await annaOnMini.run('sudo journalctl')).includes(secret), 'the secret was logged');
    await mini.reboot();
    assert.match(await annaOnMini.run('muster whoami'), /anna \(admin\)/);
    await annaOnMini.run('muster run --on mini -- test ! -e /srv/guest');
  });

  test('approves only the path outside the project', async () => {
    await annaOnMini.run(`sudo install -d -o anna /srv/media; echo comedy >/srv/media/film
      mkdir -p shop/data; cd shop; echo 'FROM ${image}' >Dockerfile
      cat >compose.yaml <<'EOF'\n${composeFile}\nEOF`);
    const refusal = await annaOnMini.fail('cd shop; muster deploy --yes');
    assert.deepEqual(
      [...new Set(refusal.match(/--allow \w+:[\w/]+/g))],
      ['--allow write:/srv/media'],
    );
    await annaOnMini.type('cd shop; muster deploy', ['[y/N]', 'y']);
    await untilFileIs('film', 'comedy');
  });

  test('deploys an edit without a prompt', async () => {
    await annaOnMini.run('cd shop; sed -i s/hello/welcome/ compose.yaml; muster deploy');
    await untilFileIs('greeting', 'welcome');
  });

  test('does not approve a link to /etc with --yes', async () => {
    const script = `cd shop; ln -s /etc x; echo '      - ./x:/x' >>compose.yaml; muster deploy --yes`;
    assert.match(await annaOnMini.fail(script), /--allow write:\/etc/);
  });

  test('root on a worker is not signed in', async () => {
    assert.match(await shellOf('root', mini).fail('muster ps'), /not signed in/);
  });

  test('recovers her access as root on the controller', async () => {
    await annaOnNas.run('muster logout');
    assert.match(await annaOnNas.fail('muster ps'), /not signed in/);
    await annaOnNas.run(lineIn(await annaOnNas.run('sudo muster users invite anna')));
    assert.match(await annaOnNas.run('muster whoami'), /anna \(admin\)/);
  });
});

describe('a colleague', () => {
  test('signs in with one line, and sets a password', async () => {
    const ben = shellOf('ben', mini);
    const password = 'correct horse battery';
    const line = lineIn(await annaOnNas.run('muster users invite ben'));
    const output = await ben.type(
      line,
      ['[y/N]', 'y'],
      ['New password:', password],
      ['Confirm password:', password],
    );
    assert.match(output, /the password is set/);
    await ben.type('muster logout; muster login ben@10.45.0.2', ['Password of ben', password]);
    assert.match(await ben.run('muster whoami'), /ben \(submitter\)/);
  });

  test('shares the home directory without sudo, with only their own Slurm jobs', async () => {
    const ben = shellOf('ben', mini);
    const install = 'muster slurm install ~/.local/bin';
    assert.match(await ben.run(install), /no share was created.* --share-home/);
    assert.doesNotMatch(await annaOnNas.run('muster shares list --all'), /home-ben/);
    const output = await ben.type(install, ['[y/N]', 'y']);
    const [, share] = /act as you[^]*shared \/home\/ben as (\S+)/.exec(output) ?? [];
    assert.ok(share, output);
    const sbatch = (node: string) => `~/.local/bin/sbatch --wait -w ${node} --wrap 'id -un >~/me'`;
    // The machines have the kernel of the host. Without NFS, jobs run only on the serving node.
    const hasNfs = /\bnfsd$/m.test(readFileSync('/proc/filesystems', 'utf8'));
    if (!hasNfs)
      assert.match(await ben.fail(sbatch('nas')), /cannot use .home.ben: .*no NFS server/);
    await ben.run(sbatch(hasNfs ? 'nas' : 'mini'));
    assert.equal(await ben.run('cat me; stat -c %U me'), 'ben\nben');
    assert.match(
      await annaOnNas.fail(`muster run --on mini --mount ${share}:/ben -- true`),
      /only user:ben/,
    );
  });

  test('reads the logs of a granted task, but not those of a service', async () => {
    const ben = shellOf('ben', mini);
    const id = await annaOnNas.run('muster run --quiet --detach -- echo result');
    await annaOnNas.run(`muster tasks wait ${id}`);
    assert.match(await ben.fail(`muster logs ${id}`), /PERMISSION_DENIED/);
    await annaOnNas.run(`muster tasks grant ${id} user:ben`);
    assert.match(await ben.run(`muster logs ${id}`), /^result$/m);
    assert.match(await ben.fail('muster logs shop-db'), /PERMISSION_DENIED/);
  });

  test('adds a device that has no Muster, without sudo', async () => {
    const device = shellOf('dora', pc);
    await device.run(lineIn(await shellOf('ben', mini).run('muster users invite ben')));
    assert.match(await device.run('muster whoami; muster logout'), /ben \(submitter\)/);
  });

  test('another account on the machine is not signed in', async () => {
    assert.match(await shellOf('eve', mini).fail('muster ps'), /not signed in/);
  });
});

describe('a lender', () => {
  test('without sudo gets a node with a user unit, which uninvite removes', async () => {
    const dora = shellOf('dora', pc);
    await shellOf('root', pc).run('loginctl enable-linger dora');
    const invitation = await annaOnNas.run('muster nodes invite spare --lent');
    assert.match(await dora.run(lineIn(invitation)), /sudo is not available/);
    assert.match(await dora.run('muster daemon status'), /STATE +active[^]*AT BOOT +enabled/);
    await dora.run('muster uninstall --yes');
    await annaOnNas.run(`${/muster nodes uninvite \w+/.exec(invitation)?.[0]} --yes`);
    assert.doesNotMatch(await annaOnNas.run('muster nodes list'), /spare/);
  });

  test('joins without signing in, and runs work that names the machine', async () => {
    const carl = shellOf('carl', pc);
    const invitation = await annaOnNas.run('muster nodes invite pc --lent');
    const pasted = await carl.run(`${lineIn(invitation)} && sudo muster lend set --cpus 2`);
    for (const output of [invitation, pasted])
      assert.match(output, /lent machine.*signs no user in/);
    assert.match(await carl.fail('muster ps'), /not signed in/);
    await annaOnNas.run('muster run --on pc -- hostname');
  });

  test('gets secrets only once the machine is trusted', async () => {
    const run = 'muster run --on pc --secret S -- true';
    await annaOnNas.run('echo value | muster secrets set S');
    assert.match(await annaOnNas.fail(run), /untrusted/);
    await annaOnNas.run(`muster nodes trust pc; ${run}`);
  });

  test('keeps control of the directories and the limits', async () => {
    assert.match(await annaOnNas.fail('muster run --on pc --mount /srv:/s -- true'), /share/);
    assert.match(await annaOnNas.fail('muster lend set --node pc --cpus 8'), /lent/);
  });

  test('joins again after the machine was removed', async () => {
    const carl = shellOf('carl', pc);
    const line = lineIn(
      await annaOnNas.run('muster nodes remove pc --yes; muster nodes invite pc --lent'),
    );
    const [, repair] = /again after: (.*)/.exec(await carl.fail(line)) ?? [];
    await carl.run(`${repair} --yes && ${line}`);
    await annaOnNas.run('muster run --on pc -- hostname');
  });
});
