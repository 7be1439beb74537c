/**
 * Injects everyday faults into a household. Each is checked three ways: what an outside client sees, that
 * Muster names the cause, and that both recover after the repair.
 */
import assert from 'node:assert/strict';
import { mkdir, rm, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { before, describe, test } from 'node:test';
import type { ServiceView } from '../../../src/apps/services/api.ts';
import type { ProblemCode } from '../../../src/apps/services/model/problems.ts';
import { until } from '../../support/until.ts';
import type { Ended, Running } from '../support/execute.ts';
import { type Household, useHousehold } from '../support/household.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { useTestBed } from '../support/test-bed.ts';

/** A web server that logs each request. Files in `/state` make it misbehave. */
const server = `
[ ! -e /state/bad-config ] || { echo 'cannot parse the configuration' >&2; exit 3; }
exec httpd -f -vv -p "$LISTEN" -h /state`;
const upload = '#!/bin/sh\necho\ndd if=/dev/zero of=/state/upload bs=1M count=2 && echo stored\n';
const healthcheck = (file: string) => ({
  test: `test ! -e /state/${file}`,
  interval: '1s',
  retries: 1,
});

/** Another program on a port of `home`, which responds to everything with 401. */
const otherProgram = `
import http.server, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self): self.send_error(401)
    do_HEAD = do_GET
server = http.server.HTTPServer(('', int(sys.argv[1])), Handler)
print('listening', flush=True)
server.serve_forever()`;

/** The project `site` on the machine `home`, with a disk of its own. */
class Site {
  readonly house: Household;
  readonly directory: string;
  /** A port that no earlier fault has used. */
  freshPort = 5100;
  /** The published port. */
  port = 8080;
  #otherProgram: Running | undefined;

  constructor(house: Household, disk: string) {
    this.house = house;
    this.directory = join(disk, 'site');
  }

  /** Writes the Compose file, with changes to the service `web` and with further services. */
  async write(changes: object = {}, others: Readonly<Record<string, object>> = {}): Promise<void> {
    const usual = {
      image: '127.0.0.1:5000/apps:1',
      entrypoint: ['sh', '-c', server.replaceAll('$', '$$$$')],
      environment: { LISTEN: '80' },
      restart: 'always',
      stop_signal: 'SIGKILL',
      volumes: ['./state:/state'],
    };
    const services = {
      ...Object.fromEntries(
        Object.entries(others).map(([key, own]) => [key, { ...usual, ...own }]),
      ),
      web: { ...usual, ports: [`${this.port}:80`], ...changes },
    };
    await mkdir(this.file('cgi-bin'), { recursive: true });
    await writeFile(this.file('index.html'), 'hello');
    await writeFile(this.file('cgi-bin/upload'), upload, { mode: 0o755 });
    await writeFile(join(this.directory, 'compose.yaml'), JSON.stringify({ services }));
  }

  file(name: string): string {
    return join(this.directory, 'state', name);
  }

  run(...args: readonly string[]): Promise<Ended> {
    return this.house.home.muster(args, { cwd: this.directory });
  }

  async succeeds(...args: readonly string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await this.run(...args);
    assert.equal(exitCode, 0, `muster ${args.join(' ')}: ${stderr}`);
    return stdout + stderr;
  }

  /** Asserts that the command fails, and that its last line has the cause. */
  async fails(cause: RegExp, ...args: readonly string[]): Promise<void> {
    const { exitCode, stderr } = await this.run(...args);
    assert.equal(exitCode, 1, `muster ${args.join(' ')}: ${stderr}`);
    assert.match(stderr.trimEnd().split('\n').at(-1) ?? '', cause);
  }

  async deploy(changes?: object, others?: Readonly<Record<string, object>>): Promise<void> {
    await this.write(changes, others);
    await this.succeeds('deploy', '--yes');
  }

  async startOtherProgram(port: number): Promise<void> {
    const { machine } = this.house.home;
    const started = machine.start('python3', ['-c', otherProgram, String(port)], {
      isLongRunning: true,
    });
    await until('the other program listens', () => started.stdout.includes('listening'));
    this.#otherProgram = started;
  }

  async stopOtherProgram(): Promise<void> {
    this.#otherProgram?.signal('SIGKILL');
    await this.#otherProgram?.ended;
  }

  /** The body that a client on another machine gets from the published port. Empty after any error. */
  async get(path = '/'): Promise<string> {
    const { bed, main, home } = this.house;
    const url = `http://${bed.lan.addressOf(home.machine)}:${this.port}${path}`;
    return (await main.machine.execute('curl', ['-sf', '--max-time', '3', url])).stdout.trim();
  }

  view(): Promise<ServiceView> {
    return this.house.main.json('services', 'show', 'site-web');
  }
}

interface Fault {
  inject(site: Site, cause: RegExp): Promise<unknown>;
  /** Whether the client is served. Default: it gets the home page. */
  works?(site: Site): Promise<boolean>;
  /** Null if the fault is not one of the service. */
  readonly code: ProblemCode | null;
  /** Matches the output of `reports`. */
  readonly cause: RegExp;
  /** Default: `why` and `ps`. */
  readonly reports?: readonly string[];
  repair(site: Site): Promise<unknown>;
}

const redeploy = (site: Site) => site.succeeds('deploy', '--yes');
const removing = (name: string) => (site: Site) => rm(site.file(name));
const removeAndStart = (name: string) => async (site: Site) => {
  await rm(site.file(name));
  await site.succeeds('start');
};
/** A running service would be left alone if its new image could not be fetched. */
const deployImage = (image: (site: Site) => string) => async (site: Site, cause: RegExp) => {
  await site.succeeds('stop');
  await site.write({ image: image(site) });
  await site.fails(cause, 'up', '-d', '--yes');
};
const freshImage = (site: Site) => `127.0.0.1:${site.freshPort}/apps:1`;
const systemFiller = ({ house }: Site) => join(house.home.home, 'filler');

async function fill({ house }: Site, path: string): Promise<void> {
  const script = 'fallocate -l 4G "$0"; cat /dev/zero >>"$0"; sync -f "$0"; cat /dev/zero >>"$0"';
  await house.home.machine.execute('sh', ['-c', script, path]);
}

/** Mounts the disk of `$0` again. Like a USB disk that was unplugged, it returns as another device. */
const remount = `disk=$(stat -c %m "$0"); sync -f "$0"; umount -l "$disk"
cp "$disk.img" "$disk.new"; mv "$disk.new" "$disk.img"; mount -o loop "$disk.img" "$disk"`;

/** @param script Replaces the directory `$0`, which the service has mounted. */
const replacing = (script: string): Fault => ({
  inject: (site) => site.house.home.machine.expect('sh', '-ec', script, site.file('')),
  async works(site) {
    const news = crypto.randomUUID();
    await writeFile(site.file('news'), news);
    return (await site.get('/news')) === news;
  },
  code: 'mount_replaced',
  cause: /site\/state on node home was replaced[^]*muster restart site-web/,
  repair: (site) => site.succeeds('restart'),
});

const faults: Readonly<Record<string, Fault>> = {
  'another program has the port': {
    async inject(site, cause) {
      site.port = site.freshPort;
      await site.startOtherProgram(site.port);
      await site.write();
      await site.fails(cause, 'up', '-d', '--yes');
      await site.fails(cause, 'restart');
    },
    code: 'port_unavailable',
    cause: /cannot publish port \d+ on node home: the port is already in use/,
    async repair(site) {
      await site.stopOtherProgram();
      await redeploy(site);
      assert.equal(await site.get(), 'hello', 'deploy has returned before the port was open');
    },
  },
  'the port is one of Muster’s own': {
    async inject(site, cause) {
      site.port = 7443;
      await site.write();
      await site.fails(cause, 'deploy', '--yes');
    },
    code: 'port_unavailable',
    cause: /port 7443 on node home: the port is reserved for Muster/,
    async repair(site) {
      site.port = 8080;
      await site.deploy();
    },
  },
  'the program listens on another port': {
    inject: (site) => site.deploy({ environment: { LISTEN: '3000' } }),
    code: 'connection_refused',
    cause: /refuses connections to port 80; it listens on \S+:3000\b/,
    repair: (site) => site.deploy(),
  },
  'the program listens only on localhost': {
    inject: (site) => site.deploy({ environment: { LISTEN: '127.0.0.1:80' } }),
    code: 'connection_refused',
    cause: /it listens on 127\.0\.0\.1:80\b[^]*instead of a loopback address/,
    // Only the program changes, so the gateway has to notice the repair.
    repair: (site) =>
      site.succeeds('exec', 'web', '--', 'sh', '-c', 'setsid httpd -p $(hostname -i):80 -h /state'),
  },
  'the program crashes at every start': {
    async inject(site, cause) {
      await writeFile(site.file('bad-config'), '');
      await site.fails(cause, 'restart');
    },
    code: 'exited',
    cause: /exited with status 3: cannot parse the configuration \(\d+ times in a row\)/,
    repair: removeAndStart('bad-config'),
  },
  'the program exits, and has no restart policy': {
    async inject(site) {
      await writeFile(site.file('bad-config'), '');
      await site.write({ restart: 'no' });
      // As in Compose, the container has started.
      await site.succeeds('up', '-d', '--yes');
    },
    code: 'exited',
    cause: /exited with status 3: cannot parse the configuration/,
    repair: removeAndStart('bad-config'),
  },
  'the entrypoint is mistyped': {
    async inject(site, cause) {
      await site.write({ entrypoint: ['htpd'] });
      await site.fails(cause, 'up', '-d', '--yes');
    },
    code: 'start_failed',
    cause: /htpd/,
    repair: (site) => site.deploy(),
  },
  'the health check fails': {
    async inject(site) {
      await site.deploy({ healthcheck: healthcheck('sick') });
      await writeFile(site.file('sick'), '');
    },
    code: 'unhealthy',
    cause: /exited with status 1[^]*repair the service or its health check/,
    repair: removeAndStart('sick'),
  },
  'a dependency is unhealthy': {
    async inject(site, cause) {
      await site.succeeds('stop');
      await writeFile(site.file('sick'), '');
      const needs = { depends_on: { cache: { condition: 'service_healthy' } } };
      await site.write(needs, { cache: { healthcheck: healthcheck('sick') } });
      await site.fails(cause, 'up', '-d', '--yes');
    },
    code: 'dependency_blocked',
    cause: /the dependency site-cache is unhealthy/,
    repair: removeAndStart('sick'),
  },
  'the tag of the image is mistyped': {
    inject: deployImage(() => '127.0.0.1:5000/apps:missing'),
    code: 'image_not_found',
    cause: /image not found[^]*check the name/,
    repair: (site) => site.deploy(),
  },
  'the registry requires a login': {
    async inject(site, cause) {
      await site.startOtherProgram(site.freshPort);
      await deployImage(freshImage)(site, cause);
    },
    code: 'registry_login',
    cause: /the registry requires a login: run docker login/,
    async repair(site) {
      await site.stopOtherProgram();
      await site.house.serveImage(site.house.home, site.freshPort);
      await redeploy(site);
    },
  },
  'the only node that fits is drained': {
    async inject(site) {
      await site.succeeds('stop');
      await site.house.main.expect('nodes', 'drain', 'home');
      await site.succeeds('deploy', '--yes', '--detach');
    },
    code: 'unschedulable',
    cause: /drain/,
    repair: (site) => site.house.main.expect('nodes', 'undrain', 'home'),
  },
  'the network cable is pulled': {
    inject: ({ house }) => house.bed.lan.cut(house.home.machine),
    code: 'node_offline',
    cause: /node home is not responding/,
    repair: ({ house }) => house.bed.lan.heal(house.home.machine),
  },
  'the system disk is full': {
    inject: (site) => fill(site, systemFiller(site)),
    // The client is the owner, who reads the log.
    async works(site) {
      // Together, these lines are longer than the free part of the log's last block.
      const paths = Array.from({ length: 8 }, () => `/${crypto.randomUUID().repeat(20)}`);
      for (const path of paths) await site.get(path);
      const { stderr: log } = await site.house.main.muster(['logs', 'site-web', '--tail', '4']);
      return log.includes(paths.at(-1) ?? '') && (await site.get()) === 'hello';
    },
    code: 'output_lost',
    cause: /its output is being dropped, because the disk of node home is full/,
    repair: (site) => rm(systemFiller(site)),
  },
  'the disk of a bind mount is full': {
    async inject(site) {
      await rm(site.file('upload'), { force: true });
      await fill(site, site.file('filler'));
    },
    works: async (site) => (await site.get('/cgi-bin/upload')) === 'stored',
    code: null,
    cause: /media\b.* (100|99) ?%/,
    reports: ['df --on home', 'nodes metrics home', 'alerts'],
    repair: removing('filler'),
  },
  'a mounted directory is moved aside and copied back': replacing(
    'rm -rf "$0.old"; mv "$0" "$0.old"; cp -a "$0.old" "$0"',
  ),
  'the disk of a bind mount is mounted again': replacing(remount),
};

describe('everyday faults in a household', () => {
  const household = useHousehold();
  let site: Site;

  before(async () => {
    const house = household();
    site = new Site(house, await house.home.machine.addDisk('media', '64M'));
    for (const rule of ['disk_full', 'service_degraded'])
      await house.main.expect('alerts', 'rules', 'set', rule, '--for', '0s');
  });

  async function report(line: string): Promise<string> {
    const { stdout, stderr } = await household().main.muster(line.split(' '));
    return stdout + stderr;
  }

  test('a healthy household has no problem, under a backlog and through its routine', async () => {
    const house = household();
    const client = await house.main.client();
    const seen = new Set<string>();
    const watch = async (signal: AbortSignal) => {
      await until(
        'the routine has ended',
        async () => {
          for (const { name, problems } of await client.all('GET /services'))
            for (const { message } of problems) seen.add(`${name}: ${message}`);
          return signal.aborted;
        },
        Infinity,
      );
    };
    const routine = async () => {
      // The second port is declared, but has neither a listener nor a client.
      await site.write({ ports: ['8080:80', '8444:443'] });
      assert.doesNotMatch(await site.succeeds('deploy', '--yes'), /listening|warning/);
      await house.queueBacklog(36_000);
      await house.main.expect('restart', 'shop');
      await house.deploy('v2');
      await house.setUpBackup();
      await house.main.expect('backup', 'shop', '--stop');
      await house.untilIntact(house.home, 'v2');
      assert.equal(await site.get(), 'hello');
    };
    const ended = new AbortController();
    await Promise.all([watch(ended.signal), routine().finally(() => ended.abort())]);
    assert.deepEqual([...seen], []);
    const alerts = await client.request('GET /alerts');
    assert.deepEqual(
      alerts.filter(({ state }) => state !== 'pending'),
      [],
    );
    await house.main.expect('tasks', 'cancel', house.backlogId);
  });

  for (const [name, fault] of Object.entries(faults)) {
    const { code, cause, reports = ['why site-web', 'ps site-web'] } = fault;
    const works = async () =>
      await (fault.works?.(site) ?? site.get().then((it) => it === 'hello'));

    test(name, async () => {
      for (const _ of ['first', 'second']) {
        site.freshPort += 1;
        site.port = 8080;
        await site.deploy();
        await until('the client is served', works);

        await fault.inject(site, cause);
        await until('the client is not served', async () => !(await works()));
        for (const line of reports)
          await until(`muster ${line} names the cause`, async () => {
            assert.match(await report(line), cause);
            return true;
          });
        const { state, reason_code: found = null } = await site.view();
        const { problems } = (await site.house.main.status()).services;
        assert.equal(found, code);
        assert.equal(problems.find(({ service }) => service === 'site-web')?.code ?? null, code);
        assert.equal(state === 'running', code === null);

        await fault.repair(site);
        await until('the client is served again', works);
        await until('the service is running', async () => (await site.view()).state === 'running');
        await until(
          'Muster no longer names the cause',
          async () => !cause.test(await report(reports[0] ?? '')),
        );
      }
    });
  }

  test('an alert names the cause, and its resolution reports that the service runs again', async () => {
    const { main } = household();
    await site.deploy({ environment: { LISTEN: '3000' } });
    await site.get();
    // Earlier faults have left alerts of this rule.
    const alert = (state: string, id?: string) =>
      until(`the alert is ${state}`, async () =>
        (await (await main.client()).request('GET /alerts')).find(
          (it) =>
            it.rule === 'service_degraded' &&
            it.state === state &&
            (id === undefined ? it.text.includes('refuses') : it.id === id),
        ),
      );
    const { id, text } = await alert('firing');
    assert.match(text, /^site-web is degraded: .* refuses connections/);
    const page = ['-sk', '--connect-to', '::127.0.0.1:', 'https://site-web.local'];
    assert.doesNotMatch(await main.machine.expect('curl', ...page), /3000|listen|refus/);
    await site.deploy();
    assert.equal((await alert('resolved', id)).resolution, 'site-web is running again');
  });

  test('a service that ignores $PORT is reported with the port on which it listens', async () => {
    const { main } = household();
    await main.expect(...'deploy deaf -d --port http -- python3 -m http.server 8001'.split(' '));
    await until('why names both ports', async () =>
      /\(\$PORT\); it listens on \S+:8001\b/.test(await report('why deaf')),
    );
    await main.expect('rm', '--yes', 'deaf');
  });

  test('up -d returns once the new container has replaced the old one', async () => {
    await site.write({ environment: { LISTEN: '80', RELEASE: 'new' } });
    await site.succeeds('up', '-d', '--yes');
    assert.match(await site.succeeds('exec', 'web', '--', 'sh', '-c', 'echo $RELEASE'), /^new/);
  });

  test('a node does not stop for a restart that its full disk would prevent', async () => {
    await fill(site, systemFiller(site));
    assert.match((await site.run('system', 'restart')).stderr, /the node keeps running/);
    await rm(systemFiller(site));
    await site.succeeds('system', 'restart');
    await until('the client is served', async () => (await site.get()) === 'hello');
  });

  test('only an admin’s command takes the port of a program that has just stopped', async () => {
    const { main } = household();
    const { key } = await (await main.client()).request('POST /logins', { user: 'ben' });
    const asBen = (line: string) => main.muster(line.split(' '), { env: { MUSTER_API_KEY: key } });
    await site.startOtherProgram(9100);
    const taken = await asBen(
      'deploy notes --on home --publish 9100:80 -- python3 -m http.server 80',
    );
    assert.match(`${taken.exitCode} ${taken.stderr}`, /^1 [^]*already in use/);
    await site.stopOtherProgram();
    const guarded = await asBen('start notes');
    assert.match(
      `${guarded.exitCode} ${guarded.stderr}`,
      /^1 [^]*have an admin run: muster start notes/,
    );
    await main.expect('start', 'notes');
  });
});

describe('volumes on a disk of their own', () => {
  let node: MusterNode;
  let disk: string;

  useTestBed(async (bed) => {
    node = await bed.node('nas');
    disk = await node.machine.addDisk('volumes', '512M');
    await mkdir(join(node.home, 'attempts'), { recursive: true });
    await symlink(disk, join(node.home, 'attempts', 'volumes'));
    await node.up();
    await node.muster(['secrets', 'set', 'RESTIC_PASSWORD'], { stdin: 'a password' });
  });

  test('a service and its backup report that the disk of a volume was mounted again', async () => {
    const service = ['sh', '-c', 'date >/data/started; exec sleep 9999'];
    await node.expect('deploy', 'notes', '--volume', 'notes:/data', '--', ...service);
    const output = async (...args: readonly string[]) => {
      const { stdout, stderr } = await node.muster(args);
      return stdout + stderr;
    };
    const backUp = () => output('backup', 'notes', '--to', `nas:${node.machine.directory}/backups`);
    const cause = /the volume notes on node nas was replaced[^]*muster restart notes/;
    for (const _ of ['first', 'second']) {
      assert.doesNotMatch(await backUp(), /replaced|ERROR/);
      assert.doesNotMatch(await output('why', 'notes'), cause);
      await node.machine.expect('sh', '-ec', remount, disk);
      await until('why names the cause', async () => cause.test(await output('why', 'notes')));
      assert.match(await backUp(), /notes was replaced while a service used it/);
      await node.expect('restart', 'notes');
    }
  });

  test('the node and its service report a disk that fails with I/O errors', async () => {
    // The device shrinks below its file system, so every write fails.
    const breakDisk = `disk=$(stat -c %m "$0"); truncate -s 0 "$disk.img"
      losetup -c "$(findmnt -no SOURCE "$disk")"
      for name in first second; do touch "$0/$name" && sync -f "$0" || true; done`;
    await node.machine.expect('sh', '-ec', breakDisk, disk);
    const reports = {
      'why notes': /the volume notes on node nas has I\/O errors[^]*fsck/,
      'nodes metrics nas': /volumes +has I\/O errors/,
      alerts: /disk_failed[^]*volumes on nas has I\/O errors/,
    };
    for (const [line, cause] of Object.entries(reports))
      await until(`muster ${line} names the cause`, async () => {
        const { stdout, stderr } = await node.muster(line.split(' '));
        assert.match(stdout + stderr, cause);
        return true;
      });
  });
});
