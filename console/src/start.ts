// Runs before the first paint. During a rolling upgrade this page and its files may come from brokers of different
// versions: what is missing then is there after a reload.
declare const APP: string;

/** Storage may be forbidden; the page works without. */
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
      // Without a note of it, reloading might never end.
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
