// Light or dark: as the system has it, until the user chooses.

const system = matchMedia("(prefers-color-scheme: dark)");
const isDark = () => (localStorage.getItem("theme") ?? (system.matches ? "dark" : "light")) === "dark";

function apply() {
  document.documentElement.classList.toggle("pf-v6-theme-dark", isDark());
  document.documentElement.style.colorScheme = isDark() ? "dark" : "light";
}

export function followTheme() {
  system.addEventListener("change", apply);
  apply();
}

export function switchTheme() {
  localStorage.setItem("theme", isDark() ? "light" : "dark");
  apply();
}
