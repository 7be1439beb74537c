/** The acceptance scenario: what the owner of a machine does, from installing Muster to removing it. */
import assert from 'node:assert/strict';
import { image } from './support/image.ts';
import type { Step } from './support/machine-kind.ts';
import { bySudo, type Owner } from './support/owner.ts';
import { versions } from './support/release.ts';

export const scenario: Readonly<Record<Step, (owner: Owner) => Promise<void>>> = {
  install,
  task,
  image: runImage,
  auth,
  compose,
  backup,
  volumeBackup,
  reboot,
  upgrade,
  uninstall,
};

const apt = 'DEBIAN_FRONTEND=noninteractive apt-get -qy';

/** The commands of docs/getting-started/install.md and docs/guides/upgrade.md. */
const installations = {
  executable: {
    units: '/etc/systemd/system',
    install: 'install /srv/release/current /usr/local/bin/muster',
    upgrade: 'muster upgrade /srv/release/next',
  },
  package: {
    units: '/etc/systemd/system',
    install: `${bySudo} ${apt} install /srv/release/current/*.deb`,
    upgrade: `${apt} install /srv/release/next/*.deb`,
  },
  user: {
    units: '~/.config/systemd/user',
    install: 'install -D /srv/release/current ~/.local/bin/muster',
    upgrade: 'muster upgrade /srv/release/next',
  },
};

async function install(owner: Owner): Promise<void> {
  await owner.run(installations[owner.kind.installation].install);
  if (owner.kind.host === 'unprivileged container') {
    const refusal = await owner.machine.run('root', '/srv/release/current setup --yes');
    assert.match(refusal.output, /too few user ids.*as an ordinary user, muster daemon install/s);
  }
  await (owner.kind.installation === 'user' ? owner.run('muster daemon install') : setUp(owner));
  await owner.untilUp();
  assert.match(await owner.run('muster daemon status'), /STATE +active[^]*AT BOOT +enabled/);
  owner.apiKey = await owner.run('muster keys create --name test --role admin --quiet');
}

async function setUp(owner: Owner): Promise<void> {
  const { host, firewall, hasQuickStart } = owner.kind;
  // Under emulation, each further command would take minutes.
  if (host === 'vm') return void (await owner.run('muster setup --yes'));
  const asUser = async (script: string) => {
    const { status, output } = await owner.machine.run('user', script);
    assert.equal(status, 0, output);
    return output;
  };
  const setup = `${bySudo} muster setup`;
  if (firewall) await owner.run(firewall.enable);
  if (hasQuickStart) {
    assert.match(await asUser('muster up --detach --memory-port 9000'), /sudo muster setup/);
    assert.match((await owner.attempt(`${setup} --yes`)).output, /would lose.*--memory-port/s);
    await asUser(`muster down; muster up --detach
      muster run --volume early:/data -- sh -c 'echo adopted >/data/file'`);
    await asUser('ln -s /etc ~/.local/share/muster/planted');
    assert.match((await owner.attempt(`${setup} --yes`)).output, /planted is a symbolic link/);
    await asUser('rm ~/.local/share/muster/planted');
  }
  const before = await owner.run(systemState(owner));
  assert.match(await owner.run(`${setup} --dry-run`), /run the node now and at every boot/);
  assert.match((await owner.attempt(setup)).output, /pass --yes/);
  assert.equal(await owner.run(systemState(owner)), before);
  const diagnosis = await owner.run(`${setup} --yes`);
  assert.match(diagnosis, /^ok +Compose projects/m);
  const hasSandbox = (await owner.attempt('command -v bwrap')).status === 0;
  assert.equal(/^ok +sandbox/m.test(diagnosis), hasSandbox, diagnosis);
  const after = await owner.run(systemState(owner));
  if (owner.kind.installation === 'package')
    assert.equal(after, before, 'the package left work for the setup');
  await owner.run(`${setup} --yes`);
  assert.equal(await owner.run(systemState(owner)), after, 'a second setup changed the machine');
  await asUser(`muster daemon status; muster run ${hasSandbox ? '' : `--image ${image}`} -- id`);
  assert.match(await asUser('muster whoami'), /user \(admin\)/);
  const report = await owner.run('muster doctor --report >/dev/null; cat muster-report-*.json');
  assert.match(report, /Compose projects get their own networks/);
  assert.doesNotMatch(report, /10\.45\.|\bbox\b/);
  if (!hasQuickStart) return;
  assert.match(await asUser('! muster uninstall'), /repeat the command with sudo/);
  const read = `muster run --image ${image} --user redis --volume early:/data -- sh -c 'echo >>/data/file && cat /data/file'`;
  assert.match(await owner.run(read), /^adopted$/m);
}

/** Returns a script that prints what `muster setup` may change. */
function systemState({ kind }: Owner): string {
  return `id user; ls /usr/bin /var/lib; find /etc -name '*muster*' -type f | sort
    systemctl show --property MainPID muster; ${kind.firewall?.list ?? ''}`;
}

async function task(owner: Owner): Promise<void> {
  await owner.run('echo hello >in');
  const output = await owner.request(
    `muster run --retries 0 --input in -- sh -c 'tr a-z A-Z <in; [ ! -e /srv/guest ] || echo unconfined'`,
  );
  assert.match(output, /^HELLO$/m);
  if (owner.kind.host === 'vm') {
    const killed = await owner.attempt('muster run --memory 32m -- tail /dev/zero');
    assert.equal(killed.status, 137, killed.output);
    assert.match(killed.output, /OOM killed: the attempt used more than its 32 MiB of memory/);
  }
  if ((await owner.attempt('command -v bwrap')).status === 0)
    assert.ok(
      !/^unconfined$/m.test(output),
      'bubblewrap is installed, but the task had no sandbox',
    );
}

async function runImage(owner: Owner): Promise<void> {
  const output = await owner.request(
    `muster run --retries 0 --image ${image} -- cat /etc/greeting`,
  );
  assert.match(output, /^in the image$/m);
  if (owner.kind.engine) assert.match(await owner.run(`${owner.kind.engine} images`), /shop/);
  if (owner.kind.engine === 'docker')
    await owner.run(`muster run --cpus 0.5 --image ${image} -- id`);
  if (owner.kind.engine !== 'podman') return;
  await owner.run('mkdir /srv/media; muster shares create /srv/media');
  const mount = `muster run --retries 0 --image ${image} --mount /srv/media:/media -- id`;
  assert.match(
    (await owner.attempt(mount)).output,
    /SELinux denies.*chcon -R -t container_file_t/s,
  );
  await owner.run(`chcon -R -t container_file_t /srv/media; ${mount}`);
}

async function auth(owner: Owner): Promise<void> {
  // Like most applications, this one listens on every address.
  const server = 'echo private notes >index.html; exec /usr/local/lib/busybox httpd -f -p $PORT';
  await owner.request(`muster deploy notes --port http --auth -- sh -c '${server}'`);
  await checkAuth(owner);
}

async function checkAuth(owner: Owner): Promise<void> {
  const url = `https://notes.local:${owner.kind.installation === 'user' ? 8443 : 443}`;
  await owner.machine.until('the gateway admits the API key', async () => {
    assert.equal((await owner.curl('--oauth2-bearer', owner.apiKey, url)).output, 'private notes');
    return true;
  });
  assert.match((await owner.curl('--include', url)).output, /^HTTP\S+ 401/);
  const listeners = await owner.run('/usr/local/lib/busybox netstat -ltn');
  const ports = new Set(listeners.match(/(?<=:)\d+(?= )/g));
  assert.ok(ports.delete('23'), `the test's own shell is not listed:\n${listeners}`);
  for (const port of ports) {
    const { output } = await owner.curl(`http://notes.local:${port}`);
    assert.ok(!output.includes('private notes'), `port ${port} serves the LAN without sign-in`);
  }
}

async function compose(owner: Owner): Promise<void> {
  const output = await owner.request('muster deploy -f /srv/guest/compose.yaml');
  assert.equal(
    /on box admits only the local networks to 8080/.test(output),
    owner.kind.firewall !== undefined,
    output,
  );
  assert.equal(await query(owner, 'SET+saved+apples'), 'OK');
  assert.equal(await query(owner, 'SAVE'), 'OK');
  if (owner.kind.engine) assert.match(await owner.run(`${owner.kind.engine} ps`), /database/);
  if (owner.kind.firewall) await checkFirewall(owner, owner.kind.firewall.list);
  if (owner.kind.installation === 'user')
    assert.match(
      await deployOther(owner, { user: '999' }),
      /settings \(.*user.*\) need.*sudo muster setup/s,
    );
  if (owner.kind.packages.join() !== 'docker.io') return;
  assert.match(output, /uses Docker’s networks/);
  await checkEngineNetworks(owner);
}

/** Publishes a range, a loopback port and a port of another program, and removes them again. */
async function checkFirewall(owner: Owner, list: string): Promise<void> {
  const untilRules = (description: string, check: (rules: string) => boolean) =>
    owner.machine.until(description, async () => check(await owner.run(list)));
  assert.match(await owner.run('muster doctor'), /^ok +the node may open .* to 10\.45\.0\.0\/24/m);
  await owner.run('systemd-run --unit private /usr/local/lib/busybox httpd -f -p 8095');
  await owner.run(`muster deploy more --detach --image ${image} --publish 8090:90/udp --publish 8091:91/udp \\
    --publish 127.0.0.1:8093:93 --publish 8095:95 --publish 10.45.0.2:8097:97 -- database`);
  for (const rule of [/8090.8091.*udp/, /10\.45\.0\.2\b.*8097/])
    await untilRules(`a rule matches ${rule.source}`, (rules) => rule.test(rules));
  const rules = await owner.run(list);
  assert.doesNotMatch(rules, /809[35]/);
  for (const rule of rules.match(/.*80[89]\d.*/g) ?? []) assert.match(rule, /10\.45\.0\.0\/24/);
  await owner.run('muster services remove more --yes; systemctl stop private');
  await untilRules('the ports are closed', (left) => !/809\d/.test(left));
}

/** Tries to deploy a second project, whose `db` has these settings, and returns the output. */
async function deployOther(owner: Owner, settings: object): Promise<string> {
  const service = { image, command: ['database'] };
  const file = JSON.stringify({
    name: 'other',
    services: {
      db: { ...service, ...settings },
      app: { ...service, networks: ['default', 'back'] },
    },
    networks: { back: { internal: true } },
  });
  return (await owner.attempt(`echo '${file}' >other.yaml; muster deploy -f other.yaml`)).output;
}

async function checkEngineNetworks(owner: Owner): Promise<void> {
  assert.match(await deployOther(owner, { scale: 2 }), /with only Docker.*sudo muster setup/s);
  const sysctls = { 'net.ipv6.conf.all.disable_ipv6': 0 };
  const deployed = await deployOther(owner, { networks: ['back'], sysctls });
  const reaches = async (from: string, host: string, port: number) => {
    const busybox = from === 'host' ? '/usr/local/lib/busybox' : `muster exec ${from} -- busybox`;
    return (await owner.attempt(`${busybox} nc -w 2 ${host} ${port} -e /bin/sh -c :`)).status === 0;
  };
  const address = await owner.run('muster exec shop-db -- busybox hostname -i');
  for (const [from, host, port, expected] of [
    ['shop-web', address, 6379, true],
    ['host', address, 6379, false],
    ['other-app', address, 6379, false],
    ['other-app', 'db', 6379, true],
    ['other-app', '10.45.0.2', 8080, true],
    ['other-db', '10.45.0.2', 8080, false],
  ] as const)
    assert.equal(await reaches(from, host, port), expected, `${from} to ${host}\n${deployed}`);
  const [linkLocal] =
    /fe80[\da-f:]+/.exec(await owner.run('muster exec other-db -- busybox ip a')) ?? [];
  for (const bridge of linkLocal
    ? (await owner.run('cd /sys/class/net; ls -d br-*')).split('\n')
    : [])
    assert.ok(!(await reaches('host', `${linkLocal}%${bridge}`, 6379)), 'IPv6 passes the firewall');
  await owner.run('muster projects remove other --yes');
  await owner.machine.until(
    'only the network of the shop is left',
    async () => (await owner.run('docker network ls | grep -c muster-')) === '1',
  );
}

/** Sends a Redis command from the LAN, through the published port and the project's network. */
async function query(owner: Owner, command: string): Promise<string> {
  const send = async (text: string) =>
    (await owner.curl(`http://box:8080/cgi-bin/query?${text}`)).output;
  await owner.machine.until('the application reaches its database', async () => {
    assert.equal(await send('PING'), 'PONG');
    return true;
  });
  return await send(command);
}

async function backup(owner: Owner): Promise<void> {
  await owner.run('echo correct-horse | muster secrets set RESTIC_PASSWORD');
  await owner.request('muster admin backup backup');
  // The restored controller is not started, because it would replace the running one.
  await owner.run(`MUSTER_HOME=$PWD/restored muster admin restore backup --force
    grep -q RESTIC_PASSWORD restored/store.sqlite
    for key in ca/ca.key secrets/key; do /usr/local/lib/busybox cmp restored/$key ${owner.home}/$key; done`);
}

async function volumeBackup(owner: Owner): Promise<void> {
  await owner.request(
    `muster run --retries 0 --volume files:/data -- sh -c 'echo precious >/data/file'`,
  );
  await owner.request('muster volumes export files >files.tar');
  assert.notEqual(await owner.run('wc -c <files.tar'), '0', 'the exported archive is empty');
  assert.equal(await owner.run('tar -xOf files.tar'), 'precious');
  await owner.request('muster backup files --to box');
  await owner.run('muster restore files --into copy');
  assert.match(await owner.run('muster run --volume copy:/data -- cat /data/file'), /^precious$/m);
}

async function checkServices(owner: Owner): Promise<void> {
  const secrets = await owner.list<{ name: string }>('secrets');
  assert.deepEqual(
    secrets.map(({ name }) => name),
    ['RESTIC_PASSWORD'],
  );
  if (owner.completed.has('auth')) await checkAuth(owner);
  if (owner.completed.has('compose')) assert.equal(await query(owner, 'GET+saved'), 'apples');
}

async function reboot(owner: Owner): Promise<void> {
  const hasDatabase = owner.completed.has('compose');
  if (hasDatabase) assert.equal(await query(owner, 'SET+unsaved+pears'), 'OK');
  await owner.machine.reboot();
  await owner.untilUp();
  await checkServices(owner);
  if (!hasDatabase) return;
  assert.equal(
    await query(owner, 'GET+unsaved'),
    'pears',
    'the database was killed before it saved',
  );
  assert.equal(await query(owner, 'GET+last'), 'plums', 'the database stopped before its client');
}

async function upgrade(owner: Owner): Promise<void> {
  const finishTask = owner.completed.has('task') ? await startLongTask(owner) : undefined;
  await owner.request(installations[owner.kind.installation].upgrade);
  await owner.untilUp();
  await owner.machine.until('the node reports the new version', async () => {
    const [node] = await owner.list<{ version: string }>('nodes');
    return node?.version === versions.next;
  });
  await finishTask?.();
  await checkServices(owner);
}

/** Returns a function that lets the task finish, and checks that it was not interrupted. */
async function startLongTask(owner: Owner): Promise<() => Promise<void>> {
  const id = await owner.run(`muster run --quiet --detach -- sh -c 'mkfifo go; cat go'`);
  const find = `find ${owner.home}/attempts -type p -name go`;
  const pipe = await owner.machine.until(
    'the task runs',
    async () => (await owner.run(find)) || undefined,
  );
  return async () => {
    await owner.run(`echo whole | timeout 60 tee ${pipe}; muster tasks wait ${id}`);
    assert.match(await owner.run(`muster tasks show ${id}`), /^ATTEMPT +1$[^]*^STDOUT +6 B$/m);
  };
}

async function uninstall(owner: Owner): Promise<void> {
  const { units } = installations[owner.kind.installation];
  const unitIsGone = `[ ! -e ${units}/muster.service ] && ! ${owner.systemctl} cat muster`;
  // Under emulation, another start of the daemon would take minutes.
  if (owner.kind.host !== 'vm') {
    await owner.run(`muster daemon uninstall; ${unitIsGone}`);
    const failed =
      await owner.attempt(`/usr/local/lib/busybox httpd -f -p 7443 & trap "kill $!" EXIT
      muster daemon install`);
    assert.match(failed.output, /systemctl enable --now muster.service failed/);
    await owner.run('muster daemon install');
    await owner.untilUp();
  }
  await owner.run(`muster uninstall --data --force --yes; ${unitIsGone}`);
  if (owner.kind.installation === 'package') await owner.run(`${apt} remove muster`);
  await owner.run(`[ ! -e ${owner.home} ] && ! command -v muster`);
  await owner.machine.until('no process of Muster or its services is left', async () => {
    const processes = await owner.run('/usr/local/lib/busybox ps -o args');
    assert.deepEqual(processes.match(/.*(muster|httpd|redis|slirp4netns|bwrap).*/g), null);
    return true;
  });
  assert.doesNotMatch(await owner.run('cat /proc/mounts'), /^\S+ \S*muster/m);
  if (owner.kind.host !== 'vm')
    assert.doesNotMatch(
      (await owner.machine.run('root', systemState(owner))).output,
      /etc.*muster|7443|8080/,
    );
  if (owner.kind.engine) assert.equal(await owner.run(`${owner.kind.engine} ps --all --quiet`), '');
}
