/** End-to-end tests of Compose projects, with commands that run on the nodes' own programs. */
import assert from 'node:assert/strict';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { describe, test } from 'node:test';
import type { ProjectPlanView, ProjectView } from '../../../src/apps/compose/api.ts';
import type { VolumeView } from '../../../src/apps/volumes/api.ts';
import { connect } from '../../../src/client/connect.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

const shell = (script: string) => ['sh', '-c', script.replaceAll('$', '$$$$')];
const idle = (script = 'true') => shell(`${script}; exec sleep 1000`);
const check = (script: string) => ({ test: script, interval: '200ms', retries: 100 });
const needs = (condition: string) => ({ condition: `service_${condition}` });

/** A database that starts slowly, a migration that needs it, and an application that needs both. */
const shop = {
  services: {
    app: {
      command: idle(
        'echo "$GREETING $(cat /run/secrets/token /app.conf /site/page /data/schema)"; curl -s http://db:5432/ready',
      ),
      environment: ['GREETING'],
      depends_on: { migrate: needs('completed_successfully') },
      volumes: ['data:/data:ro', './site:/site:ro'],
      secrets: ['token'],
      configs: ['app.conf'],
    },
    migrate: {
      command: shell('curl -sf http://db:5432/ready && printf schema >/data/schema'),
      depends_on: { db: needs('healthy') },
      volumes: ['data:/data'],
    },
    db: {
      command: shell(
        'cd /db; echo "started with $(cat seed)"; echo answered >ready; sleep 1; exec python3 -m http.server 5432 2>/dev/null',
      ),
      healthcheck: check('curl -sf http://localhost:5432/ready'),
      volumes: ['./db:/db'],
      restart: 'always',
    },
  },
  volumes: { data: null },
  secrets: { token: { file: 'token' } },
  configs: { 'app.conf': { content: 'config ' } },
};
const shopFiles = {
  '.env': 'GREETING=hello\n',
  token: 'secret ',
  'site/page': 'page ',
  'db/seed': 'the seed',
};

describe('Compose projects', () => {
  let bed: TestBed;
  let controller: MusterNode;
  let worker: MusterNode;

  useTestBed(async (created) => {
    bed = created;
    [controller, worker] = await bed.cluster(['controller', 'worker']);
  });

  async function deploy(
    name: string,
    file: object,
    flags: readonly string[] = [],
    files: Readonly<Record<string, string>> = {},
  ) {
    for (const [path, text] of Object.entries({
      ...files,
      'compose.yaml': JSON.stringify(file, null, 1),
    })) {
      await mkdir(dirname(join(bed.directory, name, path)), { recursive: true });
      await writeFile(join(bed.directory, name, path), text);
    }
    return await controller.muster([
      'deploy',
      '-f',
      join(bed.directory, name, 'compose.yaml'),
      ...flags,
    ]);
  }
  async function deployed(...args: Parameters<typeof deploy>) {
    const { exitCode, stdout, stderr } = await deploy(...args);
    assert.equal(exitCode, 0, stderr);
    return stdout + stderr;
  }
  const show = async (name: string) =>
    await (await controller.client()).request('GET /projects/:id', { id: name });
  const column = <Field>(
    { services }: ProjectView,
    read: (service: ProjectView['services'][number]['service']) => Field,
  ) => Object.fromEntries(services.map(({ key, service }) => [key, read(service)]));
  const untilLogged = (project: string, pattern: RegExp) =>
    until(`${project} logs ${pattern}`, async () =>
      pattern.test(await controller.expect('projects', 'logs', project)),
    );

  test('services start in order on one node, and reach each other by name', async () => {
    assert.match(
      await deployed('shop', shop, ['--on', 'controller', '--copy'], shopFiles),
      /\.\/db is not shared on the node, so it becomes the volume/,
    );
    const project = await show('shop');
    assert.deepEqual(
      column(project, ({ name, state, tasks }) => [name, state, tasks?.map(({ node }) => node)]),
      {
        db: ['shop-db', 'running', ['controller']],
        migrate: ['shop-migrate', 'completed', ['controller']],
        app: ['shop-app', 'running', ['controller']],
      },
    );
    await untilLogged(
      'shop',
      /db +\| started with the seed\n.*app +\| hello secret config page schema\napp +\| answered/s,
    );
  });

  test('a scheduled command follows its service, and does not run while that is stopped', async () => {
    const cloud = (VERSION: string) => ({
      services: { app: { command: idle('true'), environment: { VERSION }, configs: ['conf'] } },
      configs: { conf: { content: 'mounted' } },
    });
    const line = ['projects', 'run', '--project', 'cloud', '-e', 'OWN=own', '--every'];
    const schedule = async (cron: string) =>
      (
        await controller.expect(
          ...line,
          cron,
          'app',
          '--',
          'sh',
          '-c',
          'echo $VERSION $OWN $(cat /conf)',
        )
      ).trim();
    await deployed('cloud', cloud('1'));
    const id = await schedule('@monthly');
    assert.equal(await schedule('@yearly'), id);
    await deployed('cloud', cloud('2'), ['--yes']);
    const task = (await controller.expect('schedules', 'run', id)).trim();
    await controller.expect('wait', task);
    assert.equal(await controller.expect('logs', task), '2 own mounted\n');
    await controller.expect('projects', 'stop', 'cloud');
    assert.match(
      (await controller.muster(['schedules', 'run', id])).stderr,
      /cloud-app is stopped/,
    );
    await (await controller.client()).request('DELETE /schedules/:id', { id });
    await controller.expect('projects', 'remove', 'cloud', '--yes');
  });

  test('a second deployment changes only what differs, and removes what the file lacks', async () => {
    const { app, db } = shop.services;
    const next = { ...shop, services: { db, app: { ...app, depends_on: ['db'] } } };
    const files = {
      ...shopFiles,
      token: 'changed ',
      'site/page': 'edited ',
      'db/seed': 'not copied again',
    };
    const flags = ['--on', 'controller', '--copy'];
    assert.match((await deploy('shop', next, flags, files)).stderr, /\.\/db\/seed may differ/);
    const { stdout } = await deploy('shop', next, [...flags, '--dry-run', '--format', 'json'], {
      'db/seed': 'the seed',
    });
    const plan: ProjectPlanView = JSON.parse(stdout);
    assert.deepEqual(
      plan.services.map(({ key, action }) => `${action} ${key}`),
      ['keep db', 'update app', 'remove migrate'],
    );
    await deployed('shop', next, flags);
    assert.deepEqual(
      column(await show('shop'), ({ version }) => version),
      { db: 1, app: 2 },
    );
    await untilLogged('shop', /hello changed config edited schema/);
  });

  test('a rejected --on is explained for the node that it names', async () => {
    const on = async (node: string) =>
      (await deploy('shop', shop, ['--on', node], shopFiles)).stderr;
    assert.match(await on('wroker'), /no online node matches wroker; did you mean worker\?/);
    assert.match(await on('worker'), /worker: volume \S+ is on another node/);
  });

  test('two projects have services and volumes of the same names', async () => {
    const db = { command: idle('echo "found [$(ls /data)]"'), volumes: ['data:/data'] };
    await deployed('wiki', { services: { db }, volumes: { data: null } }, ['--on', 'controller']);
    await untilLogged('wiki', /found \[\]/);
    assert.equal((await show('shop')).state, 'running');
    const other = await deploy('other/wiki', { services: { db }, volumes: { data: null } });
    assert.equal(other.exitCode, 2);
    assert.match(other.stderr, /belongs to the Compose project wiki in .*--project/);
  });

  test('a file outside the project directory needs approval', async () => {
    await writeFile(join(bed.directory, 'private.env'), 'TOKEN=1\n');
    const file = { services: { app: { command: idle(), env_file: '../private.env' } } };
    const refused = await deploy('nosy', file);
    assert.equal(refused.exitCode, 7);
    assert.match(refused.stderr, /--allow file:\S+private\.env/);
    const confirmed = await deploy('nosy', file, [
      '--dry-run',
      `--allow=file:${bed.directory}/private.env`,
    ]);
    assert.equal(confirmed.exitCode, 0);
    assert.match(confirmed.stdout, /Access outside the project:\n.*private\.env/);
  });

  test('a dry run distinguishes missing permissions from invalid files, and changes nothing', async () => {
    const media = await bed.sharedDirectory('media');
    const file = {
      services: {
        app: { command: idle('echo written >/media/file'), volumes: [`${media}:/media`] },
      },
    };
    const flags = ['--on', 'worker'];
    const denied = await deploy('player', file, [...flags, '--dry-run']);
    assert.equal(denied.exitCode, 7);
    assert.ok(denied.stdout.includes(`--allow write:${media}`), denied.stdout);
    assert.equal((await deploy('player', file, flags)).exitCode, 7);
    const invalid = await deploy(
      'player',
      { services: { app: { image: 'app', restart: 'maybe', uts: 'host' } } },
      ['--dry-run'],
    );
    assert.equal(invalid.exitCode, 2);
    assert.match(
      invalid.stderr,
      /compose.yaml, line 5: .*restart: expected .*\n.*line 6: .*uts: not supported/,
    );
    assert.equal(await controller.expect('projects', 'list', '--quiet'), 'shop\nwiki\n');
    await controller.expect('share', media, '--write');
    await until('the share is known', async () =>
      (
        await (await controller.client()).request('GET /nodes/:id', { id: 'controller' })
      ).lending?.rules.directories?.includes(media),
    );
    const unconfirmed = await deploy('player', file);
    assert.equal(unconfirmed.exitCode, 7);
    assert.match(unconfirmed.stderr, /--allow write:\S+media/);
    const claimed = await (await controller.client()).request('POST /projects/plan', {
      name: 'claim',
      directory: media,
      withheld: {},
      files: { 'compose.yaml': `services: {a: {command: a, volumes: ["${media}:/media"]}}` },
    });
    assert.equal(claimed.access[0]?.name, `write:${media}`, 'an export claims the share');
    await deployed('player', file, ['--allow', `write:${media}`]);
    assert.equal(await readFile(join(media, 'file'), 'utf8'), 'written\n');
  });

  test('a pasted file cannot get power over the host without an admin’s approval', async () => {
    const files = {
      'compose.yaml':
        'services: {agent: {image: agent, volumes: [/var/run/docker.sock:/var/run/docker.sock]}}',
    };
    const { key } = await (await controller.client()).request('POST /keys', {
      name: 'op',
      role: 'submitter',
    });
    const submitter = await connect({
      socketPath: join(controller.home, 'muster.sock'),
      apiKey: key,
    });
    const plan = await submitter.request('POST /projects/plan', { name: 'agent', files });
    assert.equal(plan.verdict, 'needs_permissions');
    assert.match(
      plan.permissions.map(({ command }) => command).join('\n'),
      /--role admin\n--allow write:\/var\/run\/docker.sock/,
    );
    const forced = submitter.request('POST /projects', {
      name: 'agent',
      files,
      allow: ['write:/var/run/docker.sock'],
    });
    await assert.rejects(forced, { code: 'PERMISSION_DENIED' });
    await submitter.close();
  });

  test('an unchanged file gains sign-in, which its published port cannot bypass', async () => {
    const server = `import http.server as s, socket
socket.getfqdn = str # The lookup would wait for a DNS server, which the test bed lacks.
s.test(s.SimpleHTTPRequestHandler, port=80)`;
    const file = {
      services: { notes: { command: ['python3', '-c', server], ports: ['8080:80'] } },
    };
    const status = async (url: string, ...flags: string[]) => {
      const resolve = ['--resolve', `${new URL(url).hostname}:443:127.0.0.1`];
      const output = ['-o', '/dev/null', '-w', '%{http_code}'];
      const args = ['-sk', '--max-time', '10', ...output, ...resolve, ...flags, url];
      return (await controller.machine.execute('curl', args)).stdout;
    };
    const direct = 'http://127.0.0.1:8080/';
    const url = 'https://notes.example.org/';
    await deployed('notes', file);
    await until('the port is published', async () => (await status(direct)) === '200');

    const flags = ['--auth-role', 'viewer', '--domain', 'notes.example.org'];
    const output = await deployed('notes', file, flags);
    assert.match(output, /notes: https:\/\/notes.example.org\S* \(sign-in admits/);
    assert.match(output, /host port 8080 is not published, because it would bypass the sign-in/);
    await until('the port is closed', async () => (await status(direct)) === '000');
    await until('sign-in is required', async () => (await status(url)) === '401');
    const key = (
      await controller.expect('keys', 'create', '--name', 'notes', '--role', 'viewer', '--quiet')
    ).trim();
    await until(
      'the key is admitted',
      async () => (await status(url, '-H', `X-API-Key: ${key}`)) === '200',
    );

    const planned = async (...more: string[]) => {
      const { stdout } = await deploy('notes', file, ['--dry-run', '--format', 'json', ...more]);
      const [service] = (JSON.parse(stdout) as ProjectPlanView).services;
      return [service?.action, service?.auth, service?.ports];
    };
    assert.deepEqual(await planned(), ['keep', { role: 'viewer' }, []]);
    assert.deepEqual(await planned('--auth'), ['update', {}, []]);
    assert.deepEqual(await planned('--no-auth', '--yes'), ['update', null, ['8080:80']]);
    await controller.expect('projects', 'remove', 'notes', '--yes');
  });

  test('an unused service sleeps, and a request waits until it listens again', async () => {
    const server = `import http.server as s, socket, time
socket.getfqdn = str
time.sleep(1)
s.test(s.SimpleHTTPRequestHandler, port=80)`;
    const lazy = { command: ['python3', '-c', server], ports: ['8081:80'] };
    await deployed('lazy', { services: { lazy } });
    await controller.expect('services', 'update', 'lazy', '--idle', '5s');
    await until('the service sleeps', async () => (await show('lazy')).state === 'sleeping');
    const resolve = ['--resolve', 'lazy.local:443:127.0.0.1'];
    const { stdout, stderr } = await controller.machine.execute('curl', [
      '-sSik',
      ...resolve,
      'https://lazy.local',
    ]);
    assert.match(stdout, /Directory listing/, JSON.stringify(stdout + stderr));
    await controller.expect('projects', 'remove', 'lazy', '--yes');
  });

  test('a restart replaces replicas in order, and the logs show a replica that was rolled back', async () => {
    const file = (command: readonly string[], restart = 'always') => ({
      services: {
        db: { command: idle('sleep 1; touch /tmp/up'), healthcheck: check('test -e /tmp/up') },
        app: { command, restart, depends_on: { db: needs('healthy') } },
      },
    });
    await deployed('blog', file(idle('seq 5')));
    const { stderr } = await controller.muster(['projects', 'restart', 'blog']);
    assert.match(stderr, /app: updating \(waiting for blog-db to become healthy/);
    assert.deepEqual(
      column(await show('blog'), ({ state, tasks }) => [state, tasks?.map((it) => it.version)]),
      { db: ['running', [2]], app: ['running', [2]] },
    );
    const logs = (...flags: string[]) =>
      controller.expect('projects', 'logs', 'blog', 'app', ...flags);
    assert.equal(await logs('--tail', '2'), 'app | 4\napp | 5\n');
    assert.equal(await controller.expect('services', 'logs', 'blog-app', '-n', '1'), '5\n');

    for (const [version, restart] of [
      [3, 'no'],
      [4, 'always'],
    ] as const) {
      const failed = await deploy('blog', file(shell('echo bad setting; exit 3'), restart));
      assert.match(failed.stderr, /rolled back[^]*see muster projects logs blog/);
      await untilLogged('blog', new RegExp(`app \\(failed version ${version}\\) \\| bad setting`));
    }
    await controller.expect('projects', 'remove', 'blog', '--yes');
  });

  test('an unhealthy service keeps running, and blocks its dependants', async () => {
    const db = {
      command: idle(),
      restart: 'always',
      healthcheck: { ...check('test -e /tmp/never'), retries: 2 },
    };
    const app = { command: idle(), depends_on: { db: needs('healthy') } };
    const { exitCode, stderr } = await deploy('sick', { services: { db, app } }, [
      '--on',
      'controller',
    ]);
    assert.equal(exitCode, 1);
    assert.match(stderr, /app: blocked: the dependency sick-db is unhealthy/);
    const replicas = column(await show('sick'), ({ tasks }) =>
      tasks?.map(({ state, restarts }) => [state, restarts]),
    );
    assert.deepEqual(replicas, { db: [['running', 0]], app: [] });
  });

  test('a project moves to another node with its volumes', async () => {
    const db = {
      command: idle('echo started >>/data/log; wc -l /data/log'),
      volumes: ['data:/data'],
    };
    const file = { services: { db }, volumes: { data: null } };
    await controller.expect('nodes', 'drain', 'controller');
    await deployed('diary', file);
    await controller.expect('nodes', 'undrain', 'controller');
    await controller.expect('volumes', 'move', 'diary_data', 'controller', '--stop');
    assert.match(await deployed('diary', file), /diary on controller/);
    await untilLogged('diary', /2 \/data\/log/);
    await controller.expect('projects', 'remove', 'diary', '--yes', '--volumes');
  });

  test('a project without local data fails over as a whole, in dependency order', async () => {
    const services = {
      db: {
        command: shell('sleep 1; exec python3 -m http.server 5432'),
        healthcheck: check('curl -sf localhost:5432'),
      },
      app: {
        command: idle('curl -sf db:5432 >/dev/null && echo "connected on $MUSTER_NODE"'),
        depends_on: { db: needs('healthy') },
      },
    };
    await controller.expect('nodes', 'drain', 'controller');
    await deployed('mobile', { services });
    await controller.expect('nodes', 'undrain', 'controller');
    await untilLogged('mobile', /connected on worker/);
    await worker.powerOff();
    await until('the project has moved', async () => (await show('mobile')).node === 'controller');
    await until('app has started again', async () => {
      const { tasks = [] } = column(await show('mobile'), (service) => service)['app'] ?? {};
      const moved = tasks.find(({ node }) => node === 'controller');
      return (
        moved !== undefined &&
        (await controller.expect('logs', moved.id)).includes('connected on controller')
      );
    });
  });

  test('removing a project keeps its volumes unless they are deleted explicitly', async () => {
    await controller.expect('projects', 'stop', 'wiki');
    assert.equal((await show('wiki')).state, 'stopped');
    await controller.expect('projects', 'remove', 'wiki', '--yes');
    await controller.expect('projects', 'remove', 'shop', '--yes', '--volumes');
    const names = (await controller.json<VolumeView[]>('volumes', 'list')).map(({ name }) => name);
    // The data of the bind mount ./db remains, as it does under Docker.
    assert.match(names.join(' '), /^shop_db-\w{8} wiki_data$/);
    assert.deepEqual(await controller.json('secrets', 'list'), []);
  });

  test('a bind mount changes its storage only with consent, even after its project was removed', async () => {
    const file = { services: { app: { command: idle(), volumes: ['./data:/data'] } } };
    const flags = ['--on', 'controller'];
    const directory = await bed.sharedDirectory('album');
    async function assertRefused(pattern: RegExp) {
      await until(`the plan matches ${pattern}`, async () =>
        pattern.test((await deploy('album', file, [...flags, '--dry-run'])).stdout),
      );
      await controller.expect('projects', 'remove', 'album', '--yes', '--volumes');
      assert.match((await deploy('album', file, flags)).stderr, pattern);
      await deployed('album', file, [...flags, '--allow=storage-change']);
      await deployed('album', file, flags);
    }
    await controller.expect('shares', 'create', directory, '--write');
    await deployed('album', file, [...flags, '--copy']);
    await assertRefused(/the data of \.\/data is in the volume album_data-/);
    flags.push('--copy');
    await assertRefused(/\.\/data would return to the volume album_data-/);
  });

  test('a port answers before the first health check, for which a dependant still waits', async () => {
    const services = {
      web: {
        command: ['python3', '-m', 'http.server', '80'],
        ports: ['8097:80'],
        healthcheck: { test: 'true', interval: '10m' },
      },
      later: { command: idle(), depends_on: { web: needs('healthy') } },
    };
    const client = await controller.client();
    const files = { 'compose.yaml': JSON.stringify({ services }) };
    await client.request('POST /projects', { name: 'early', files });
    const get = () => controller.machine.execute('curl', ['-sf', '-m', '5', '127.0.0.1:8097']);
    await until('the port answers', async () => (await get()).exitCode === 0);
    const web = await client.request('GET /services/:id', { id: 'early-web' });
    const later = await client.request('GET /services/:id', { id: 'early-later' });
    assert.deepEqual([web.ready, later.tasks], [0, []]);
  });
});
