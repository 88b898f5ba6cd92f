// Exercises the page in the frame as a reader would, and logs its observations to the console.
const seconds = (time) => new Promise((resolve) => setTimeout(resolve, time * 1000));
addEventListener("load", async () => {
    const frame = document.querySelector("iframe");
    const page = frame.contentDocument;
    const seen = { width: frame.contentWindow.innerWidth };
    seen.is_dark = frame.contentWindow.matchMedia("(prefers-color-scheme: dark)").matches;
    seen.summary_bottom = Math.ceil(page.querySelector(".summary")?.getBoundingClientRect().bottom ?? 0);
    const links = [...page.querySelectorAll("a[href^='#']")];
    seen.broken_links = links.filter((link) => !page.querySelector(link.hash)).map((link) => link.hash);
    // A click on a cell must show its timeline, which must have a text alternative.
    seen.shown = [];
    for (const cell of page.querySelectorAll(".matrix td a")) {
        page.querySelectorAll("details").forEach((part) => (part.open = false));
        cell.click();
        await seconds(0.01);
        const picture = page.querySelector(`${cell.hash} svg[role=img]`);
        if (picture?.checkVisibility() && picture.getBoundingClientRect().height > 50 && picture.ariaLabel.length > 50) {
            seen.shown.push(cell.hash.slice(1));
        }
    }
    seen.shown.sort();
    page.querySelectorAll("details").forEach((part) => (part.open = true));
    seen.clipped = [...page.querySelectorAll("svg[role=img]")].filter((picture) => {
        const [ink, box] = [picture.getBBox(), picture.viewBox.baseVal];
        return ink.x < 0 || ink.y < 0 || ink.x + ink.width > box.width || ink.y + ink.height > box.height;
    }).map((picture) => picture.ariaLabel.slice(0, 60));
    seen.too_wide_for = [];
    for (let width = 320; width <= 1600; width += 40) {
        frame.style.width = `${width}px`;
        if (page.scrollingElement.scrollWidth > width) {
            seen.too_wide_for.push(width);
        }
    }
    seen.requests = frame.contentWindow.performance.getEntriesByType("resource").map((entry) => entry.name);
    console.log(`seen ${JSON.stringify(seen)}`);
});
