from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

import durable


class Base(DeclarativeBase):
    pass


class Account(Base):
    __tablename__ = "accounts"
    name: Mapped[str] = mapped_column(primary_key=True)
    balance: Mapped[int]


@durable.transaction(session=Session)
def refund(session: Session, customer: str, amount: int) -> None:
    session.get_one(Account, customer, with_for_update=True).balance += amount
    session.get_one(Account, "shop", with_for_update=True).balance -= amount
