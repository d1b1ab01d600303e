// Apply the user's saved light or dark theme, if any, before the first paint.
try {
  const theme = localStorage.getItem("hourglass-theme");
  if (theme) document.documentElement.dataset.theme = theme;
} catch {
  // Storage is unavailable, so use the system theme.
}
