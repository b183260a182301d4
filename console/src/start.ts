// Runs before the first paint. During a rolling upgrade this page and its files may come from brokers of different
// versions. A reload then fetches the missing files.
declare const APP: string;

/** Storage may be blocked, and the page works without it. */
function stored(storage: () => Storage, key: string): string | null {
  try {
    return storage().getItem(key);
  } catch {
    return null;
  }
}

function startAgain(): void {
  const last = Number(stored(() => sessionStorage, "ottla.reloaded"));
  if (Date.now() - last > 10_000) {
    try {
      sessionStorage.setItem("ottla.reloaded", String(Date.now()));
      location.reload();
      return;
    } catch {
      // If the reload cannot be recorded, it might repeat forever.
    }
  }
  const say = (): void => {
    document.body.textContent = "The console's files cannot be loaded from this broker. Reload the page in a moment.";
  };
  if (document.body) say();
  else addEventListener("DOMContentLoaded", say);
}

const theme = stored(() => localStorage, "ottla.theme");
if (theme === "light" || theme === "dark") document.documentElement.dataset.theme = theme;
document.querySelector("link[rel=stylesheet]")?.addEventListener("error", startAgain);
import(APP).catch((error: unknown) => {
  console.error(error);
  startAgain();
});
