"""A reservation that arrives after its own release."""


class Warehouse:
    def __init__(self) -> None:
        self.reserved: set[str] = set()
        self.released: set[str] = set()

    def reserve(self, order: str) -> None:
        if order in self.released:
            raise LookupError(f"{order} was released")
        self.reserved.add(order)

    def release(self, order: str) -> None:
        self.released.add(order)  # even if nothing is reserved yet
        self.reserved.discard(order)


if __name__ == "__main__":
    warehouse = Warehouse()
    warehouse.release("order-13")
    try:
        warehouse.reserve("order-13")
    except LookupError as refusal:
        print("the late reservation is refused:", refusal)
