package browser

import (
	"bytes"
	"flag"
	"image"
	"image/color"
	"image/png"
	"os"
	"path/filepath"
	"slices"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"dynamo/internal/assert"
)

var screenshotsFlag = flag.String("screenshots", "", "output directory for the screenshots of the docs; none are written if empty")

// screenshot captures the bounding box of all elements that match a CSS selector, plus a margin.
func (p *tab) screenshot(name, selector string, margin float64) {
	p.t.Helper()
	const around = `(selector, margin) => {
		const boxes = [...document.querySelectorAll(selector)].map((e) => e.getBoundingClientRect());
		if (!boxes.length) throw new Error('nothing matches ' + selector);
		const x = Math.max(0, Math.floor(Math.min(...boxes.map((b) => b.left)) - margin));
		const y = Math.max(0, Math.floor(Math.min(...boxes.map((b) => b.top)) - margin));
		const right = Math.min(innerWidth, Math.floor(Math.max(...boxes.map((b) => b.right)) + margin));
		const bottom = Math.floor(Math.max(...boxes.map((b) => b.bottom)) + margin);
		if (bottom > innerHeight) throw new Error('the window is not tall enough for ' + selector);
		return {x, y, width: right - x, height: bottom - y, scale: 1};
	}`
	clip, err := evalJS[page.Viewport](p, around, selector, margin)
	assert.OK(p.t, err)
	shot, err := chromedp.Call(p.ctx, page.CaptureScreenshot, page.CaptureScreenshotParams{Clip: &clip})
	assert.OK(p.t, err)
	if *screenshotsFlag == "" {
		return
	}
	small, err := quantise(shot.Data)
	assert.OK(p.t, err)
	assert.OK(p.t, os.WriteFile(filepath.Join(*screenshotsFlag, name+".png"), small, 0o644))
}

// quantise reduces a PNG to its 256 most frequent colours, which makes a screenshot of text several times smaller.
func quantise(picture []byte) ([]byte, error) {
	full, err := png.Decode(bytes.NewReader(picture))
	if err != nil {
		return nil, err
	}
	bounds := full.Bounds()
	counts := map[color.Color]int{}
	for y := bounds.Min.Y; y < bounds.Max.Y; y++ {
		for x := bounds.Min.X; x < bounds.Max.X; x++ {
			counts[full.At(x, y)]++
		}
	}
	palette := make(color.Palette, 0, len(counts))
	for c := range counts {
		palette = append(palette, c)
	}
	slices.SortFunc(palette, func(a, b color.Color) int { return counts[b] - counts[a] })
	palette = palette[:min(256, len(palette))]

	small := image.NewPaletted(bounds, palette)
	nearest := make(map[color.Color]uint8, len(counts))
	for y := bounds.Min.Y; y < bounds.Max.Y; y++ {
		for x := bounds.Min.X; x < bounds.Max.X; x++ {
			c := full.At(x, y)
			i, known := nearest[c]
			if !known {
				i = uint8(palette.Index(c))
				nearest[c] = i
			}
			small.SetColorIndex(x, y, i)
		}
	}
	var out bytes.Buffer
	encoder := png.Encoder{CompressionLevel: png.BestCompression}
	err = encoder.Encode(&out, small)
	return out.Bytes(), err
}
