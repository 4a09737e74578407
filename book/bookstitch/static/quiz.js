// Makes a quiz (quiz.py) answerable. Judging an answer copies its explanation from the key.
// The mark is "right" or "tried". The browser keeps it under the book's address, "quiz/" and the quiz's hash.
// Every quiz in a notebook carries this script, and the first one defines the elements.
{
  // `asset` in display.py has already put the book's words in place of the English ones.
  const translate = message => message;
  const make = (name, className, fields) => Object.assign(document.createElement(name), {className}, fields);
  let made = 0;

  // A quiz with one right answer: choosing an answer judges it.
  class Quiz extends HTMLElement {
    connectedCallback() {
      if (this.quiz) return;
      const quiz = this.quiz = this.closest(".quiz");
      this.id = `${this.localName}-${made++}`;
      // A copy of a quiz arrives with dead controls.
      for (const old of quiz.querySelectorAll(".quiz-letter, .quiz-feedback, .quiz-mark")) old.remove();
      this.answers = [...quiz.querySelectorAll(".quiz-answers > li")].map((item, index) => this.answer(item, index));
      this.addControls();
      this.mark = quiz.querySelector(".quiz-title").appendChild(make("span", "quiz-mark"));
      const labels = [...quiz.querySelectorAll(".quiz-question, .quiz-hint")];
      quiz.role = "group";
      quiz.setAttribute("aria-labelledby", labels.map((label, at) => label.id = `${this.id}-label-${at}`).join(" "));
      quiz.classList.add("quiz-on");
      const book = document.documentElement.dataset.content_root ?? "/";
      this.place = `${URL.canParse(book, location) ? new URL(book, location) : book}quiz/${this.dataset.quiz}`;
      try { this.show(localStorage.getItem(this.place)); } catch { this.show(null); }
    }

    // Give an item of the list its button, and a place for its explanation.
    answer(item, index) {
      const letter = String.fromCharCode(65 + index);
      const button = make("button", "quiz-letter", {type: "button", textContent: letter, id: `${this.id}-${letter}`});
      const words = make("div", "", {id: `${button.id}-words`});
      const feedback = make("div", "quiz-feedback", {ariaLive: "polite"});
      const answer = {item, index, button, feedback, isRight: this.dataset.right.includes(letter)};
      button.setAttribute("aria-labelledby", `${button.id} ${words.id}`);
      words.append(...item.childNodes);
      item.append(button, words, feedback);
      delete item.dataset.chosen;
      item.onclick = ({target}) => {
        if (!target.closest("a, button:not(.quiz-letter), .quiz-feedback")) this.choose(answer);
      };
      return answer;
    }

    addControls() {}

    choose(answer) {
      this.judge(answer);
      this.keep(answer.isRight ? "right" : "tried");
    }

    judge({item, index, feedback, isRight}) {
      if (item.dataset.chosen) return;
      item.dataset.chosen = isRight ? "right" : "wrong";
      const verdict = isRight ? translate("Right.") : translate("Not quite.");
      const explanation = this.explanation(index);
      feedback.append(make("p", "quiz-verdict", {textContent: verdict}));
      // In the key, a right answer without an explanation has just the verdict.
      if (explanation.textContent.trim() !== verdict) feedback.append(...explanation.childNodes);
    }

    explanation(index) {
      const pointer = this.quiz.querySelector(".quiz-pointer a");
      const key = pointer ? document.getElementById(pointer.hash.slice(1)) : this.quiz.querySelector(".quiz-key");
      const copy = key.querySelector("ol").children[index].cloneNode(true);
      for (const part of copy.querySelectorAll("[id]:not(svg *)")) part.removeAttribute("id");
      for (const dead of copy.querySelectorAll(".copybtn")) dead.remove();
      return copy;
    }

    keep(mark) {
      if (this.quiz.dataset.mark === "right") return;
      this.show(mark);
      try { localStorage.setItem(this.place, mark); } catch { /* without storage, the mark lasts as long as the page */ }
    }

    show(mark) {
      this.quiz.dataset.mark = mark ?? "";
      this.mark.textContent = mark === "right" ? `\u2713 ${translate("Answered")}` : mark === "tried" ? translate("Tried") : "";
    }
  }

  // A quiz with several right answers: the reader ticks some, and then has them all judged.
  class MultipleQuiz extends Quiz {
    addControls() {
      for (const {button} of this.answers) Object.assign(button, {role: "checkbox", ariaChecked: "false"});
      this.verdict = make("span", "quiz-verdict", {role: "status"});
      const check = make("button", "quiz-check", {type: "button", textContent: translate("Check"), onclick: () => this.check()});
      this.replaceChildren(check, this.verdict);
    }

    choose({item, button, feedback}) {
      button.ariaChecked = String(button.ariaChecked !== "true");
      delete item.dataset.chosen;
      feedback.replaceChildren();
      this.verdict.textContent = "";
    }

    check() {
      const ticked = this.answers.filter(({button}) => button.ariaChecked === "true");
      if (!ticked.length) return this.verdict.replaceChildren(translate("Choose at least one answer."));
      for (const answer of ticked) this.judge(answer);
      const hasWrong = ticked.some(answer => !answer.isRight);
      const lacksRight = this.answers.some(answer => answer.isRight && !ticked.includes(answer));
      if (hasWrong) this.verdict.textContent = translate("Not quite: you have chosen a wrong answer.");
      else if (lacksRight) this.verdict.textContent = translate("Not quite: a right answer is still missing.");
      else this.verdict.textContent = translate("Right: you have found them all.");
      this.keep(hasWrong || lacksRight ? "tried" : "right");
    }
  }

  customElements.get("bookstitch-quiz") || customElements.define("bookstitch-quiz", Quiz);
  customElements.get("bookstitch-multiple-quiz") || customElements.define("bookstitch-multiple-quiz", MultipleQuiz);
}
