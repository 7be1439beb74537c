"""A classifier for the handwritten digits that come with scikit-learn."""

from sklearn.datasets import load_digits
from sklearn.model_selection import cross_val_score
from sklearn.svm import SVC

GAMMAS = [0.00001, 0.0001, 0.001, 0.01]


def accuracy(gamma):
    images, labels = load_digits(return_X_y=True)
    return cross_val_score(SVC(gamma=gamma), images, labels, cv=3).mean()
