/** The one-line commands with which a machine accepts an invitation, and the script that they run. */
import { createHash, createPublicKey } from 'node:crypto';
import { MusterError } from '../../../lib/errors.ts';
import { executableBytesMax } from '../../../lib/executable.ts';
import { isServerAddress, splitHostPort } from '../../../lib/ip-address.ts';
import script from '../install.sh' with { type: 'text' };

export interface InvitationTarget {
  /** A controller's API server, as `host:port`. */
  readonly address: string;
  /** That server's TLS key or certificate. Only the public key is used. */
  readonly serverKeyPem: string;
  /** Secret. The commands pass it in the environment, because every local user can read arguments. */
  readonly token: string;
}

const hash = (text: string) => createHash('sha256').update(text).digest('hex');

/** The address comes from a request and becomes part of a shell command. */
export function originOf(address: string): string {
  if (isServerAddress(address) && /^[\w.:[\]-]+$/.test(address))
    return `https://${address.toLowerCase()}`;
  throw new MusterError('INVALID_ARGUMENT', 'invalid address of the controller', {
    suggestion: 'use HOST or HOST:PORT, with an IPv6 address in brackets',
  });
}

/** Whether the controller is in a LAN or a VPN, which a proxy for the internet does not reach. */
function isPrivate(address: string): boolean {
  return /^(10|192\.168|172\.(1[6-9]|2\d|3[01])|100\.(6[4-9]|[7-9]\d|1[01]\d|12[0-7]))\.[\d.]+$|^f[cd]\w\w:|\.local$/i.test(
    splitHostPort(address)?.host ?? '',
  );
}

/** Returns the script for a machine that reaches the controller at this address. It contains no secret. */
export function installScript(address: string): string {
  return `node='${originOf(address)}'\n${script}`;
}

/**
 * Prepends a proof that the holder of the token can verify without trusting a certificate. Both inputs of
 * the hash have a fixed length, which prevents a length extension attack.
 */
export function withProof(tokenHash: string, offer: string): string {
  return `${hash(tokenHash + hash(offer))} ${offer}`;
}

/**
 * curl checks the pin despite `-k`. A node's TLS key is derived from its identity, so the pin survives
 * restarts and renewals. Unlike `| sh`, this form fails after a failed download, and keeps standard input.
 */
export function curlCommand({ address, serverKeyPem, token }: InvitationTarget): string {
  const key = createPublicKey(serverKeyPem).export({ type: 'spki', format: 'der' });
  const pin = createHash('sha256').update(key).digest('base64');
  const url = address.startsWith('[') ? `'${originOf(address)}/i'` : `${originOf(address)}/i`;
  const direct = isPrivate(address) ? " --noproxy '*'" : '';
  return `MUSTER_JOIN=${token} sh -c "$(curl -fsSk${direct} --pinnedpubkey sha256//${pin} ${url} || echo exit 1)"`;
}

/** The wget of BusyBox cannot pin a key, so this command verifies the script's hash. */
export function wgetCommand({ address, token }: InvitationTarget): string {
  // The shell's `$(…)` removes trailing newlines.
  const expected = hash(installScript(address).trimEnd());
  return [
    `MUSTER_JOIN=${token} sh -c 's=$(wget -qO- -T 15 -t 1${isPrivate(address) ? ' -Y off' : ''} --no-check-certificate "${originOf(address)}/i" | head -c 65536);`,
    `[ "$(printf %s "$s" | sha256sum)" = "${expected}  -" ] && exec sh -c "$s";`,
    `echo "muster: not installed: cannot download or verify the script" >&2; exit 1'`,
  ].join(' ');
}

/** Performs the steps of install.sh in PowerShell, with the curl.exe that Windows includes. */
export function powerShellCommand({ address, token }: InvitationTarget): string {
  const get = (path: string, bytesMax: number) =>
    `curl.exe -fskg --connect-timeout 4 --noproxy $p --max-filesize ${bytesMax} ('${originOf(address)}/api/v1/join/executables/windows-x64${path}?invitation=' + $c.Substring(0, 10))`;
  const fail = (problem: string) => `{ throw "muster: not installed: ${problem}" }`;
  return [
    `& { $ErrorActionPreference = 'Stop'; $c = '${token}';`,
    "function digest($t) { -join ([Security.Cryptography.SHA256]::Create().ComputeHash([Text.Encoding]::UTF8.GetBytes($t)) | % { $_.ToString('x2') }) };",
    `foreach ($p in '*', 'localhost') { do { $h, $r = (-join @(${get('', 8192)})) -split ' ', 2 } while ($r -eq 'building'); if ($r) { break } };`,
    `if ($h -cne (digest ((digest $c) + (digest "$r")))) ${fail('the invitation is revoked or expired, or the controller is unreachable')};`,
    `$o, $s, $k, $u, $j, $w = $r -split ' ', 6; if ($o -ne 'ready') ${fail('$r')}; "muster: $w";`,
    "$d = Join-Path $env:LOCALAPPDATA 'Programs/Muster'; $m = Join-Path $d 'muster.exe'; $null = New-Item -Force -ItemType Directory $d;",
    `if (!(Test-Path $m)) { ${get('/file', executableBytesMax)} -o "$m.new";`,
    `if ((Get-FileHash "$m.new").Hash -ne $s) { Remove-Item "$m.new"; throw 'muster: not installed: the download failed SHA-256 verification' }; Move-Item "$m.new" $m }`,
    `elseif ($k -ne 'user' -and (Get-FileHash $m).Hash -ne $s) ${fail('a different $m already exists')};`,
    `"muster: installed as $m"; $env:MUSTER_JOIN = $j + '.' + $c;`,
    "try { if ($k -eq 'managed') { & $m join --detach }; if ($k -eq 'lent') { & $m join --lent --detach }; if ($u -ne '-') { & $m login } } finally { $env:MUSTER_JOIN = $null } }",
  ].join(' ');
}
