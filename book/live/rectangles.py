from bookstitch.markup import tag
from bookstitch.stage import Button, Figure, Goal

TILES = 12


class Rectangles(Figure):
    width = 5

    def buttons(self):
        return [Button("wider", "Wider"), Button("narrower", "Narrower")]

    def do(self, what):
        self.width += {"wider": 1, "narrower": -1}.get(what, 0)
        self.width = min(max(self.width, 1), TILES)

    def picture(self):
        rows = [min(self.width, TILES - n) for n in range(0, TILES, self.width)]
        return tag("pre", "\n".join("■ " * row for row in rows))

    def said(self):
        return f"Rows of {self.width} leave {TILES % self.width} over."

    def over(self):
        return True  # nothing happens by itself, so the figure needs no clock

    def goals(self):
        return [Goal("three", "Make three full rows.", self.width == 4)]
