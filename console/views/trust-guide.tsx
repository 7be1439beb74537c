/** The guide to trusting the cluster's CA, shown at `/trust` and in Settings. */
import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { useAction } from '../api/use-action.ts';
import { CopyText, QrCode } from '../components/copy.tsx';
import { ErrorMessage } from '../components/feedback.tsx';
import { type Level, Verdict } from '../components/state.tsx';
import { Summary } from '../components/summary.tsx';
import { stepsFor, trustSteps } from '../model/trust-steps.ts';

const trustMessages: Readonly<Record<Trust, readonly [level: Level, text: string]>> = {
  trusted: ['ok', 'This browser trusts the cluster CA.'],
  untrusted: [
    'warning',
    'This browser does not trust the cluster CA yet; its certificate warning was bypassed. If you have completed the steps below, restart the browser.',
  ],
  unknown: [
    'off',
    'Trust cannot be detected in this browser. Open this page in a new private window. If there is no warning, the CA is trusted.',
  ],
  unreachable: ['warning', 'The node did not respond. Try again.'],
};

/** The browser's trust status, the CA download and fingerprint, and installation steps. */
export function TrustGuide() {
  return (
    <div class="guide">
      <TrustStatus />
      <p>
        Nodes use TLS certificates issued by the cluster’s own certificate authority (CA). Browsers
        show a warning until they trust this CA. Install it once on each device to open any node
        without a warning.
      </p>
      <p>
        The CA can issue certificates only for this cluster’s names, local network names (
        <code>.local</code>, <code>.lan</code>, <code>.home.arpa</code>, and this network’s domain
        if it is private) and private IP addresses. That includes other devices on your network,
        such as printers and routers. It cannot issue certificates for public websites.
      </p>
      <div class="buttons">
        <a class="button primary" href="/ca.crt" download="muster-ca.crt">
          Download certificate
        </a>
        <a class="button" href="/ca.pem" download="muster-ca.pem">
          Download as PEM
        </a>
      </div>
      <Fingerprint />
      <h3>2. Install the certificate</h3>
      {trustSteps.map(({ key, title, steps, command }) => (
        <details class="box" key={key} open={key === stepsFor(navigator.userAgent)}>
          <Summary>
            <b>{title}</b>
          </Summary>
          <ol>
            {steps.map((step) => (
              <li key={step}>{step}</li>
            ))}
          </ol>
          {command === undefined ? null : <CopyText text={command} />}
        </details>
      ))}
      <h3>On a phone</h3>
      <p>Scan the QR code to open this page on your phone:</p>
      <QrCode text={`${location.origin}/trust`} label="QR code of this page’s URL" />
    </div>
  );
}

function TrustStatus() {
  const trust = useSignal<Trust | null>(null);
  const check = () => {
    trust.value = null;
    void checkTrust().then((result) => {
      trust.value = result;
    });
  };
  useEffect(check, []);
  const [level, text] =
    trust.value === null ? (['off', 'Checking…'] as const) : trustMessages[trust.value];
  return (
    <div class="notice verdict">
      <span role="status">
        <Verdict level={level}>{text}</Verdict>
      </span>
      <button type="button" onClick={check}>
        Check again
      </button>
    </div>
  );
}

function Fingerprint() {
  const authority = useSignal<Authority | null>(null);
  const { error, run } = useAction();
  useEffect(() => {
    void run(async () => {
      authority.value = await readAuthority();
    });
  }, []);
  return (
    <>
      <h3>1. Verify the fingerprint</h3>
      <ErrorMessage error={error} />
      <p>
        Compare this SHA-256 fingerprint with the output of <code>muster ca show</code> on a cluster
        node. If they differ, the connection may be intercepted; do not install the certificate.
      </p>
      <pre class="fingerprint">{authority.value?.fingerprint ?? '…'}</pre>
    </>
  );
}

/** The standalone trust page. It requires no sign-in and shows no cluster data. */
export function TrustPage() {
  return (
    <main class="trust">
      <div class="title">
        <h1>Trust this cluster</h1>
        <a class="button" href="/">
          Open console
        </a>
      </div>
      <TrustGuide />
    </main>
  );
}

/**
 * Whether the browser trusts the node's certificate. `unknown` means that the browser offers no way
 * to detect this, and `unreachable` that the node did not respond.
 */
export type Trust = 'trusted' | 'untrusted' | 'unknown' | 'unreachable';

/**
 * Detects whether the browser trusts this node's certificate or the user has only bypassed the
 * warning. Chromium-based browsers register a service worker only over a trusted certificate. Other
 * browsers register it in both cases, so their result is `unknown`. The worker is unregistered
 * before this function resolves.
 */
async function checkTrust(): Promise<Trust> {
  if (!/Chrom(e|ium)\/\d/.test(navigator.userAgent)) return 'unknown';
  if (!('serviceWorker' in navigator)) return 'unknown';
  try {
    const worker = new URL('../trust-worker.js', import.meta.url);
    const registration = await navigator.serviceWorker.register(worker);
    await registration.unregister();
    return 'trusted';
  } catch (error) {
    if (!(error instanceof DOMException) || error.name !== 'SecurityError') return 'unreachable';
    // Browsers that block site data also throw a SecurityError.
    return /certificate/i.test(error.message) ? 'untrusted' : 'unknown';
  }
}

/** The cluster's CA certificate, which is public. */
interface Authority {
  readonly pem: string;
  /** SHA-256 fingerprint in the format that operating systems show: `AB:CD:…`. */
  readonly fingerprint: string;
}

/** Fetches the CA certificate from this node. */
async function readAuthority(): Promise<Authority> {
  const response = await fetch('/ca.pem');
  if (!response.ok) throw new Error(`GET /ca.pem failed with HTTP status ${response.status}`);
  const pem = await response.text();
  const base64 = pem.replace(/-----[^-]+-----|\s/g, '');
  const der = Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
  const digest = new Uint8Array(await crypto.subtle.digest('SHA-256', der));
  const pairs = [...digest].map((byte) => byte.toString(16).padStart(2, '0').toUpperCase());
  return { pem, fingerprint: pairs.join(':') };
}
