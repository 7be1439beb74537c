/** End-to-end tests of the privileges and paths that an admin approves for one project. */
import assert from 'node:assert/strict';
import {
  chown,
  mkdir,
  readdir,
  readFile,
  rename,
  symlink,
  utimes,
  writeFile,
} from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { connect } from '../../../src/client/connect.ts';
import type { HostMount } from '../../../src/domain/tasks/spec.ts';
import { findProgram } from '../../../src/lib/system/programs.ts';
import { makeImage } from '../../support/images.ts';
import { until } from '../../support/until.ts';
import { serveImage } from '../support/image-registry.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

describe('host access of projects', () => {
  let bed: TestBed;
  let owner: MusterNode;
  /** An admin of the cluster on another machine. */
  let admin: MusterNode;
  let submitterKey: string;
  const image = '127.0.0.1:5000/tool';

  useTestBed(async (created) => {
    bed = created;
    [owner, admin] = await bed.cluster(['server', 'laptop']);
    await owner.expect('nodes', 'drain', 'laptop');
    ({ key: submitterKey } = await (await owner.client()).request('POST /keys', {
      name: 'op',
      role: 'submitter',
    }));
  });

  const asSubmitter = async (line: string) =>
    (await owner.muster(line.split(' '), { env: { MUSTER_API_KEY: submitterKey } })).stderr;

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
      ['deploy', '-f', directory, '--on', 'server', '--copy', ...flags],
      {},
    );
    return exitCode === 0 ? 'deployed' : stderr;
  }

  const untilRuns = (version: string) =>
    until(`${version} runs`, async () =>
      (await owner.expect('projects', 'logs', 'net')).includes(version),
    );

  test('an approval covers one project, which only admins can change or enter', async (t) => {
    await serveImage(owner.machine, await makeImage(t));
    assert.match(await deploy(owner, 'net', 'first', '--yes'), /--allow cap_add:NET_ADMIN/);
    assert.equal(await deploy(owner, 'net', 'first', '--allow', 'cap_add:NET_ADMIN'), 'deployed');
    await untilRuns('first');
    assert.equal(await deploy(admin, 'net', 'second'), 'deployed');
    await untilRuns('second');
    assert.match(await deploy(admin, 'other', 'second', '--yes'), /--allow cap_add:NET_ADMIN/);

    for (const line of [
      'services update net-vpn --env A=1',
      'services update net-web --env A=1',
      'run --volume net_state:/state -- true',
      'run --volume net_state:/state:ro -- true',
      'volumes export net_state',
      'volumes grant net_state key:op',
      `run --image ${image} --volume net_state:/state:ro -- true`,
      'deploy net-vpn --allow adopt --allow storage-change --yes -- id',
      'services remove net-vpn --yes',
      'exec net-vpn -- id',
      'exec net-web -- id',
      'projects remove net --yes',
    ])
      assert.match(await asSubmitter(line), /the admin role/, line);
    const submitter = await connect({
      socketPath: join(owner.home, 'muster.sock'),
      apiKey: submitterKey,
    });
    t.after(() => submitter.close());
    await assert.rejects(
      submitter.request('POST /secrets', { name: 'net_key', value: 'other' }),
      /the admin role/,
    );
    await admin.expect('projects', 'remove', 'net', '--yes');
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

  test('the paths of a project are available only to it, and no link leads out of them', async () => {
    const { cwd, run, within } = await projectWith('album', ['./data:/data']);
    assert.equal(await run(owner, 'deploy'), 'done');
    await within('echo picture >/data/one');
    assert.equal(await readFile(join(cwd, 'data/one'), 'utf8'), 'picture\n');

    const client = await admin.client();
    const mount = { source: join(cwd, 'data'), target: '/data' };
    const submit = (one: HostMount) => client.submitTask({ command: ['true'], mounts: [one] });
    assert.match(await asSubmitter('exec album-app -- id'), /the admin role/);
    await assert.rejects(submit(mount), { code: 'UNSATISFIABLE' });
    await assert.rejects(submit({ ...mount, project: 'album' }), { code: 'PERMISSION_DENIED' });

    assert.equal(await run(admin, 'deploy', '--node-directory', cwd), 'done');
    assert.match(await owner.expect('projects', 'show', 'album'), /write:\S+album\/data/);

    const checkout = await projectWith('checkout', ['./data:/data']);
    for (let round = 0; round < 2; round++)
      assert.equal(await checkout.run(admin, 'deploy', '--project', 'album'), 'done');
    assert.equal(await within('cat /data/one'), 'picture\n');
    assert.equal(await run(owner, 'deploy'), 'done');

    await symlink(owner.home, join(cwd, 'keys'));
    await projectWith('album', ['./data:/data', './keys:/keys:ro']);
    assert.match(await run(owner, 'deploy', '--yes'), /a system path.*--allow read:/);

    await rename(join(cwd, 'data'), join(cwd, 'moved'));
    await symlink('/root', join(cwd, 'data'));
    assert.match(
      await run(owner, 'projects', 'run', 'app', '--', 'true'),
      /a symbolic link leads from it to \/root/,
    );
    assert.equal(await run(owner, 'projects', 'remove', 'album', '--yes'), 'done');
  });

  test('two services write to one path through bindfs only after an admin has accepted that', async (t) => {
    if (!findProgram('bindfs')) return t.skip('needs bindfs');
    const { cwd, run } = await projectWith('media', []);
    await owner.machine.expect('sh', '-ec', 'cd "$0"; mkdir disk nfs; bindfs disk nfs', cwd);
    const app = { image, command: 'sleep 600', stop_signal: 'SIGKILL', volumes: ['./nfs:/data'] };
    async function deployWith(services: object, ...flags: string[]) {
      await writeFile(join(cwd, 'compose.yaml'), JSON.stringify({ services }));
      return await run(owner, 'deploy', '--yes', ...flags);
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
    const [command = ''] = /--allow no-locks:\S+/.exec(refusal) ?? assert.fail(refusal);
    assert.deepEqual(await readdir(join(cwd, 'disk')), []);
    await owner.expect('exec', 'media-app', '--', 'true');

    assert.equal(await deployWith(withInit('first'), ...command.split(' ')), 'done');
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
    const deployed = await owner.muster(['deploy', '--allow', 'privileged'], { cwd });
    assert.match(deployed.stderr, /locks in \S+\/nfs do not reach the host/);
    assert.equal(deployed.exitCode, 0, deployed.stderr);
    const oneOff = (name: string) => run(owner, 'projects', 'run', name, '--', 'true');
    await owner.stop();
    await owner.up();
    await until('the node is back', async () => /unreliable/.test(await oneOff('app')));
    assert.match(await oneOff('direct'), /locks are unreliable/);
    const refusal = await oneOff('aliased');
    const [command = ''] = /deploy --allow '[^']+'/.exec(refusal) ?? assert.fail(refusal);
    assert.equal(await run(owner, ...command.replaceAll("'", '').split(' ')), 'done');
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
    assert.equal(await run(admin, 'apply', '-f', git), 'done');
    await owner.expect('projects', 'start', 'wiki');
    assert.equal(await within('cat /data/page'), 'text');
    assert.match(await owner.expect('projects', 'history', 'wiki'), /~ command: .*601/);
    await writeFile(
      file,
      (await readFile(file, 'utf8')).replace('"./data:/data"', '$&,"/srv:/srv:ro"'),
    );
    assert.match(await run(admin, 'apply', '-f', git, '--yes'), /--allow read:\/srv/);
    assert.equal(await run(owner, 'projects', 'remove', 'wiki', '--yes'), 'done');
  });

  test('apply returns a removed project to its directory, although another node is less busy', async () => {
    const { cwd, run } = await projectWith('ledger', []);
    const app = { command: ['sleep', '600'], stop_grace_period: '1s', volumes: ['./data:/data'] };
    await writeFile(join(cwd, 'compose.yaml'), JSON.stringify({ services: { app } }));
    await chown(join(cwd, 'data'), 1500, 1500);
    assert.equal(await run(owner, 'deploy', '--yes'), 'done');
    const git = join(bed.directory, 'ledger-git');
    await admin.expect('export', '--into', git);
    await owner.expect('projects', 'remove', 'ledger', '--yes');
    await owner.expect('deploy', 'busy', '--on=server', '--memory=512m', '--', 'sleep', '600');
    await owner.expect('nodes', 'undrain', 'laptop');
    const apply = ['apply', '-f', git, '--yes'];
    const file = join(git, 'projects', 'ledger.yaml');
    const exported = await readFile(file, 'utf8');
    // An export can claim any directory, so only the one that the project had needs no approval.
    await writeFile(file, exported.replaceAll(cwd, `${cwd}-other`));
    assert.match(await run(admin, ...apply), /--allow '?write:\S+ledger-other\/data/);
    await writeFile(file, exported);
    assert.equal(await run(admin, ...apply), 'done');
    const { node } = await (await owner.client()).request('GET /projects/:id', { id: 'ledger' });
    assert.equal(node, 'server');
    await owner.expect('nodes', 'drain', 'laptop');
    await owner.expect('services', 'remove', 'busy', '--yes');
    await owner.expect('projects', 'remove', 'ledger', '--yes');
  });

  test('neither a submitter nor another directory inherits approved paths', async () => {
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
    await (await admin.client()).request('POST /projects', request);
    assert.match(
      await asSubmitter('run --detach --volume diary_hooks:/hooks -- true'),
      /the admin role/,
    );

    const download = await projectWith('download', []);
    await writeFile(join(download.cwd, 'compose.yaml'), text);
    assert.match(
      await download.run(owner, 'deploy'),
      /approvals of the project diary in .*--allow adopt/,
    );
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
