/**
 * An empty service worker. Browsers register one only over a trusted certificate, which lets the
 * trust page test for trust. It unregisters itself in case the page closes before doing so.
 */

globalThis.addEventListener('activate', () => {
  // Service worker globals are missing from the DOM typings.
  // oxlint-disable-next-line typescript/no-unsafe-call, typescript/no-unsafe-member-access
  void globalThis.registration.unregister();
});
