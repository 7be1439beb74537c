/** Components for sharing a piece of text: a copy button and a QR code. */
import { useSignal } from '@preact/signals';
import { generate } from 'lean-qr';

/** Shows text with a button that copies it to the clipboard. */
export function CopyText({ text }: { readonly text: string }) {
  const isCopied = useSignal(false);
  const copy = async () => {
    await navigator.clipboard.writeText(text);
    isCopied.value = true;
    window.setTimeout(() => {
      isCopied.value = false;
    }, 2000);
  };
  return (
    <div class="copy">
      <code tabIndex={0}>{text}</code>
      <button type="button" onClick={() => void copy()} aria-live="polite">
        {isCopied.value ? 'Copied' : 'Copy'}
      </button>
    </div>
  );
}

/** Width of the quiet zone in modules, as required by ISO/IEC 18004. */
const quietZone = 4;

/**
 * A QR code. It is dark on light in both themes, because some scanners cannot read inverted codes.
 */
export function QrCode({ text, label }: { readonly text: string; readonly label: string }) {
  const code = generate(text);
  const side = code.size + 2 * quietZone;
  let path = '';
  for (let y = 0; y < code.size; y += 1) {
    for (let x = 0; x < code.size; x += 1) {
      if (code.get(x, y)) path += `M${x + quietZone} ${y + quietZone}h1v1h-1z`;
    }
  }
  return (
    <svg class="qr" viewBox={`0 0 ${side} ${side}`} role="img" aria-label={label}>
      <rect width={side} height={side} fill="#ffffff" />
      <path d={path} fill="#000000" shape-rendering="crispEdges" />
    </svg>
  );
}
