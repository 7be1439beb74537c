/** End-to-end tests of the privileges and paths that a machine's owner confirms for one project. */
import assert from 'node:assert/strict';
import { mkdir, readdir, readFile, symlink, utimes, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { HostMount, TaskSpec } from '../../../src/domain/tasks/spec.ts';
import { findProgram } from '../../../src/lib/system/programs.ts';
import { makeImage } from '../../support/images.ts';
import { until } from '../../support/until.ts';
import { serveImage } from '../support/image-registry.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

describe('confirmed projects', () => {
  let bed: TestBed;
  let owner: MusterNode;
  /** An admin of the cluster on another machine. */
  let admin: MusterNode;
  const image = '127.0.0.1:5000/tool';

  useTestBed(async (created) => {
    bed = created;
    [owner, admin] = await bed.cluster(['server', 'laptop']);
    await owner.expect('nodes', 'drain', 'laptop');
  });

  async function deploy(from: MusterNode, name: string, version: string, ...flags: string[]) {
    const directory = join(bed.directory, name);
    await mkdir(directory, { recursive: true });
    const common = { image, stop_signal: 'SIGKILL' };
    const vpn = {
      ...common,
      command: ['sh', '-c', 'ip link set lo mtu 1500 && cat /version; exec sleep 600'],
      cap_add: ['NET_ADMIN'],
      volumes: ['./version:/version:ro', 'state:/state'],
      secrets: ['key'],
    };
    const services = { vpn, web: { ...common, command: ['sleep', '600'] } };
    const file = { services, volumes: { state: null }, secrets: { key: { file: 'key' } } };
    for (const [path, text] of Object.entries({
      'compose.yaml': JSON.stringify(file),
      version: `${version}\n`,
      key: 'k',
    }))
      await writeFile(join(directory, path), text);
    const { exitCode, stderr } = await from.muster(
      ['deploy', '-f', directory, '--on', 'server', '--allow-privileged', '--copy', ...flags],
      {},
    );
    return exitCode === 0 ? 'deployed' : stderr;
  }

  const untilRuns = (version: string) =>
    until(`${version} runs`, async () =>
      (await owner.expect('projects', 'logs', 'net')).includes(version),
    );

  test('a confirmation covers one project, and a change by anyone else needs a new one', async (t) => {
    await serveImage(owner.machine, await makeImage(t));
    assert.match(await deploy(owner, 'net', 'first'), /root access to this machine.*--yes/);
    assert.equal(await deploy(owner, 'net', 'first', '--yes'), 'deployed');
    await untilRuns('first');
    assert.equal(await deploy(owner, 'net', 'second'), 'deployed');
    await untilRuns('second');
    assert.match(await deploy(admin, 'other', 'second', '--yes'), /lend confirm other/);

    const client = await admin.client();
    const { spec } = await client.request('GET /services/:id', { id: 'net-vpn' });
    const { lifetime: _lifetime, ...copy } = spec as TaskSpec;
    const change = { command: ['id'] };
    for (const attempt of [
      () => client.request('POST /services/:id/update', { id: 'net-vpn', change }),
      () => client.request('POST /services/:id/update', { id: 'net-web', change }),
      () => client.request('POST /services', { name: 'copy', spec: copy }),
      () => client.request('POST /secrets', { name: 'net_key', value: 'other' }),
      () => admin.expect('run', '--volume', 'net_state:/state', '--', 'true'),
      () => admin.expect('run', '--image', image, '--volume', 'net_state:/state:ro', '--', 'true'),
      () => client.request('POST /services', { name: 'net-vpn', spec: change, allow: ['adopt'] }),
      () => client.request('DELETE /services/:id', { id: 'net-vpn' }),
      () => client.request('DELETE /projects/:id', { id: 'net' }),
      () => admin.expect('attach', 'net-vpn', '--', 'id'),
    ])
      await assert.rejects(
        attempt,
        /only the machine's owner can change or enter/,
        String(attempt),
      );

    const refusal = await deploy(admin, 'net', 'third', '--yes');
    const [, command = ''] =
      /On server, run: sudo muster (lend confirm net \w+)/.exec(refusal) ?? assert.fail(refusal);
    await owner.expect(...command.split(' '));
    await until(
      'the version is accepted',
      async () => (await deploy(admin, 'net', 'third', '--yes')) === 'deployed',
    );
    await untilRuns('third');
    await owner.expect('lend', 'withdraw', 'net');
    await until('the revocation is known', async () =>
      (await deploy(admin, 'net', 'third', '--yes')).includes('lend confirm net'),
    );
    await client.request('DELETE /projects/:id', { id: 'net' });
  });

  async function projectWith(name: string, volumes: readonly string[]) {
    const cwd = join(bed.directory, name);
    await mkdir(join(cwd, 'data/empty'), { recursive: true });
    const app = { image, command: 'sleep 600', stop_signal: 'SIGKILL', volumes };
    await writeFile(join(cwd, 'compose.yaml'), JSON.stringify({ services: { app } }));
    async function run(from: MusterNode, ...args: string[]) {
      const { exitCode, stdout, stderr } = await from.muster(args, { cwd });
      return exitCode === 0 ? 'done' : stdout + stderr;
    }
    const within = (script: string) =>
      owner.expect('exec', `${name}-app`, '--', 'sh', '-c', script);
    return { cwd, run, within };
  }

  test('the paths that an owner confirms are available only to that project', async () => {
    const { cwd, run, within } = await projectWith('album', ['./data:/data']);
    assert.match(await run(owner, 'deploy'), /album\/data on the node, writable.*--yes/);
    assert.equal(await run(owner, 'deploy', '--yes'), 'done');
    await within('echo picture >/data/one');
    assert.equal(await readFile(join(cwd, 'data/one'), 'utf8'), 'picture\n');

    const client = await admin.client();
    const { spec } = await client.request('GET /projects/:id/one-off', {
      id: 'album',
      service: 'app',
    });
    const mount = { source: join(cwd, 'data'), target: '/data' };
    const submit = (one: HostMount) => client.submitTask({ command: ['true'], mounts: [one] });
    await assert.rejects(client.submitTask(spec as TaskSpec), /only the machine's owner/);
    await assert.rejects(submit(mount), { code: 'UNSATISFIABLE' });
    await assert.rejects(submit({ ...mount, project: 'album' }), { code: 'PERMISSION_DENIED' });

    const remote = ['deploy', '--node-directory', cwd];
    const refusal = await run(admin, ...remote);
    const [command = ''] =
      /lend confirm album \w+ --write \S+/.exec(refusal) ?? assert.fail(refusal);
    await owner.expect(...command.split(' '));
    await until('the version is accepted', async () => (await run(admin, ...remote)) === 'done');
    assert.match(await owner.expect('lend', 'show'), /no privileged projects\n.*album writes/);

    await symlink(owner.home, join(cwd, 'keys'));
    await projectWith('album', ['./data:/data', './keys:/keys:ro']);
    assert.match(await run(owner, 'deploy', '--yes'), /host path.*--allow-privileged/);
    assert.equal(await run(owner, 'projects', 'remove', 'album', '--yes'), 'done');
    assert.doesNotMatch(await owner.expect('lend', 'show'), /album/);
  });

  test('two services write to one path through bindfs only after the owner has accepted that', async (t) => {
    if (!findProgram('bindfs')) return t.skip('needs bindfs');
    const { cwd, run } = await projectWith('media', []);
    await owner.machine.expect('sh', '-ec', 'cd "$0"; mkdir disk nfs; bindfs disk nfs', cwd);
    const app = { image, command: 'sleep 600', stop_signal: 'SIGKILL', volumes: ['./nfs:/data'] };
    async function deployWith(services: object) {
      await writeFile(join(cwd, 'compose.yaml'), JSON.stringify({ services }));
      return await run(owner, 'deploy', '--yes');
    }
    const oneOff = () => run(owner, 'projects', 'run', 'app', '--', 'true');
    assert.equal(await deployWith({ app }), 'done');
    assert.match(await oneOff(), /locks are unreliable.*stop it first/s);
    assert.match(await run(owner, 'services', 'scale', 'media-app', '2'), /locks are unreliable/);
    await owner.expect('services', 'scale', 'media-app', '1');
    await writeFile(join(cwd, 'compose.yaml'), JSON.stringify({ services: { app, job: app } }));
    assert.match(await run(owner, 'deploy', '--yes', '-f', '.', 'job'), /media-job and media-app/);

    const withInit = (file: string) => ({
      init: { ...app, command: ['touch', `/data/${file}`] },
      app: { ...app, depends_on: { init: { condition: 'service_completed_successfully' } } },
    });
    const refusal = await deployWith(withInit('first'));
    const [command = ''] =
      /lend confirm media \w+ --write \S+ --no-locks/.exec(refusal) ?? assert.fail(refusal);
    assert.deepEqual(await readdir(join(cwd, 'disk')), []);
    await owner.expect('exec', 'media-app', '--', 'true');

    assert.match(await owner.expect(...command.split(' ')), /media writes \S+ \(no locks\)/);
    await until(
      'the choice is known',
      async () => (await deployWith(withInit('first'))) === 'done',
    );
    assert.equal(await deployWith(withInit('second')), 'done');
    assert.deepEqual((await readdir(join(cwd, 'disk'))).toSorted(), ['first', 'second']);
    assert.equal(await oneOff(), 'done');
    assert.equal(await run(owner, 'projects', 'remove', 'media', '--yes'), 'done');
  });

  test('the node refuses a second writer that the plan cannot see, with a command that allows it', async (t) => {
    if (!findProgram('bindfs')) return t.skip('needs bindfs');
    const { cwd, run } = await projectWith('twins', []);
    const mount = 'cd "$0"; mkdir disk nfs alias; bindfs disk nfs; mount --bind nfs alias';
    await owner.machine.expect('sh', '-ec', mount, cwd);
    const app = { image, command: 'sleep 600', stop_signal: 'SIGKILL', volumes: ['./nfs:/data'] };
    const services = {
      app,
      aliased: { ...app, volumes: ['./alias:/data'], deploy: { replicas: 0 } },
      // A privileged container has the host's ids, and so needs no bindfs, like that of an engine.
      direct: { ...app, privileged: true, deploy: { replicas: 0 } },
    };
    await writeFile(join(cwd, 'compose.yaml'), JSON.stringify({ services }));
    const deployed = await owner.muster(['deploy', '--yes', '--allow-privileged'], { cwd });
    assert.match(deployed.stderr, /locks in \S+\/nfs do not reach the host/);
    assert.equal(deployed.exitCode, 0, deployed.stderr);
    const oneOff = (name: string) => run(owner, 'projects', 'run', name, '--', 'true');
    await owner.stop();
    await owner.up();
    await until('the node is back', async () => /unreliable/.test(await oneOff('app')));
    assert.match(await oneOff('direct'), /locks are unreliable/);
    const refusal = await oneOff('aliased');
    const [command = ''] = /lend confirm twins .* --no-locks/.exec(refusal) ?? assert.fail(refusal);
    await owner.expect(...command.replaceAll("'", '').split(' '));
    assert.equal(await oneOff('aliased'), 'done');
    assert.equal(await run(owner, 'projects', 'remove', 'twins', '--yes'), 'done');
  });

  test('an export of a project with host paths is unchanged, and an edit keeps those paths', async () => {
    const { cwd, run, within } = await projectWith('wiki', ['./data:/data']);
    await writeFile(join(cwd, 'data/page'), 'text');
    assert.equal(await run(owner, 'deploy', '--yes'), 'done');
    const git = join(bed.directory, 'git');
    await admin.expect('export', '--into', git);
    assert.equal(await admin.expect('apply', '-f', git), 'keep project wiki\n');
    const file = join(git, 'projects/wiki/compose.yaml');
    await writeFile(file, (await readFile(file, 'utf8')).replace('600', '601'));
    const refusal = await run(admin, 'apply', '-f', git);
    const [command = ''] =
      /lend confirm wiki \w+ --write \S+/.exec(refusal) ?? assert.fail(refusal);
    await owner.expect(...command.split(' '));
    await until(
      'the version is accepted',
      async () => (await run(admin, 'apply', '-f', git)) === 'done',
    );
    await owner.expect('projects', 'start', 'wiki');
    assert.equal(await within('cat /data/page'), 'text');
    assert.match(await owner.expect('projects', 'history', 'wiki'), /~ command: .*601/);
    assert.equal(await run(owner, 'projects', 'remove', 'wiki', '--yes'), 'done');
  });

  test('neither another account nor another directory inherits confirmed paths', async () => {
    const { cwd, run } = await projectWith('diary', []);
    const volumes = [`${cwd}/data:/data`, 'hooks:/hooks'];
    const app = { image, command: 'sleep 600', stop_signal: 'SIGKILL', volumes };
    const text = JSON.stringify({ name: 'diary', services: { app }, volumes: { hooks: null } });
    const request = {
      directory: cwd,
      node_directory: cwd,
      node: 'server',
      files: { 'compose.yaml': text },
    };
    const [own, other] = [await owner.client(), await admin.client()];
    const plan = () => own.request('POST /projects/plan', request);
    await owner.expect('lend', 'confirm', 'diary', (await plan()).digest, '--write', `${cwd}/data`);
    await until('the version is accepted', async () => (await plan()).verdict === 'deployable');
    await assert.rejects(other.request('POST /projects', request), {
      details: /lend confirm diary/,
    });
    await own.request('POST /projects', request);
    await assert.rejects(
      admin.expect('run', '--detach', '--volume', 'diary_hooks:/hooks', '--', 'true'),
      /only the machine's owner/,
    );

    const download = await projectWith('download', []);
    await writeFile(join(download.cwd, 'compose.yaml'), text);
    assert.match(await download.run(owner, 'deploy'), /privileges of the project diary in .*--yes/);
    assert.equal(await run(owner, 'projects', 'remove', 'diary', '--yes'), 'done');
  });

  test('copies from another machine keep times, modes, links and what the service writes', async () => {
    const { cwd, run, within } = await projectWith('notes', ['./data:/data', './app.db:/app.db']);
    for (const path of ['app.db', 'data/old']) {
      await writeFile(join(cwd, path), '', { mode: 0o600 });
      await utimes(join(cwd, path), 1000, 1000);
    }
    await symlink('old', join(cwd, 'data/link'));
    assert.equal(await run(admin, 'deploy'), 'done');
    assert.equal(
      await within('stat -c "%a %Y" /app.db /data/old; ls -F /data; echo row >/app.db'),
      '600 1000\n600 1000\nempty/\nlink@\nold\n',
    );
    await writeFile(join(cwd, 'data/old'), 'edited');
    assert.equal(await run(admin, 'deploy', '--allow=ignore-edits'), 'done');
    assert.equal(await within('cat /app.db /data/old'), 'row\n');
    await writeFile(join(cwd, 'app.db'), 'edited');
    assert.match(await run(admin, 'deploy'), /1 problem[^]*app\.db.*--allow storage-change/);
  });
});
